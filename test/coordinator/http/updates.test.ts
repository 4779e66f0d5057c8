// Counters, append, expiry and values in lists, against a real coordinator and a real storage node.
import { afterAll, beforeAll, expect, test } from "vitest";
import { KEY_BYTES_MAX } from "../../../shared/limits.ts";
import { type Api, closeAll, RestCluster } from "./rest.ts";

let api: Api;

beforeAll(async () => {
  api = (await RestCluster.start(1)).api;
});
afterAll(closeAll);

const post = (target: string, body?: object): ReturnType<Api["ask"]> =>
  api.ask("POST", target, body === undefined ? {} : { body });

test("increment takes numbers or text, has a maximum, and needs no body", async () => {
  expect((await post("/keys/visits/increment")).json).toMatchObject({ key: "visits", value: "1", applied: true });
  expect((await post("/keys/visits/increment", { by: 4 })).json).toMatchObject({ value: "5" });
  expect((await post("/keys/visits/increment", { by: "-2" })).json).toMatchObject({ value: "3" });
  const full = await post("/keys/visits/increment", { max: 3, ttlMs: 60_000 });
  expect(full).toMatchObject({ status: 200, json: { value: "3", applied: false } });
  expect((await post("/keys/a%2Fb/increment")).json).toMatchObject({ key: "a/b" });
  await api.put("/keys/word", { value: "seven" });
  expect((await post("/keys/word/increment")).json).toMatchObject({ code: "NOT_A_NUMBER", outcome: "failed" });
});

test.each(["9007199254740993", "-1234567890123456789", "9223372036854775807"])(
  "a counter gets every digit of the JSON number %s",
  async (number) => {
    const send = (target: string, body: string): ReturnType<Api["ask"]> =>
      api.ask("POST", target, { body, headers: { "content-type": "application/json" } });
    const fields = `"by":${number}, "min" : ${number},"max":\n${number}`;
    const change = (key: string): string => `{"op":"increment","key":"${key}${number}",${fields}}`;
    const text = JSON.stringify(`{${fields}}`);
    await send(`/keys/alone${number}/increment`, `{${fields}}`);
    await send("/batch", `{"operations":[${change("batch")},{"op":"put","key":"text${number}","value":${text}}]}`);
    await send("/atomic", `{"changes":[${change("atomic")}]}`);
    for (const key of ["alone", "batch", "atomic"])
      expect((await api.get(`/keys/${key}${number}`)).json["value"], key).toBe(number);
    expect((await api.get(`/keys/text${number}`)).json["value"]).toBe(`{${fields}}`);
  },
);

test.each([
  ["1234567890123456789.0", "1234567890123456789"],
  ["-1.234567890123456789E+18", "-1234567890123456789"],
  ["90071992547409930e-1", "9007199254740993"],
  ["0.9007199254740993e16", "9007199254740993"],
  ["1e18", "1000000000000000000"],
  ["2.0", "2"],
  ["9007199254740993.5", undefined],
  ["1e999999999", undefined],
  ["01234567890123456789", undefined],
])("an increment by the JSON number %s stores %s", async (number, stored) => {
  const key = `/keys/form${encodeURIComponent(number)}`;
  const request = { body: `{"by":${number}}`, headers: { "content-type": "application/json" } };
  expect((await api.ask("POST", `${key}/increment`, request)).status).toBe(stored === undefined ? 400 : 200);
  expect((await api.get(key)).json["value"]).toBe(stored);
});

test("an increment keeps its digits if the name of the field is escaped", async () => {
  const request = { body: '{"b\\u0079":1234567890123456789}', headers: { "content-type": "application/json" } };
  expect((await api.ask("POST", "/keys/escaped/increment", request)).status).toBe(200);
  expect((await api.get("/keys/escaped")).json["value"]).toBe("1234567890123456789");
});

test("the key of an update can be as long as any other, and have slashes", async () => {
  const key = `a/b//c${"é".repeat((KEY_BYTES_MAX - 6) / 2)}`;
  const encoded = encodeURIComponent(key);
  expect((await post(`/keys/${encoded}/increment`)).json).toMatchObject({ key, value: "1" });
  expect((await post(`/keys/${encoded.replaceAll("%2F", "/")}/increment?timeoutMs=5000`)).json).toMatchObject({
    key,
    value: "2",
  });
  expect((await post("/keys/a/increment/append", { value: "x" })).json).toMatchObject({ key: "a/increment", bytes: 1 });
  expect((await post(`/keys/${encoded}x/increment`)).json).toMatchObject({ code: "TOO_LARGE" });
});

test("append takes text and bytes", async () => {
  expect((await post("/keys/log/append", { value: "a" })).json).toMatchObject({ bytes: 1 });
  expect((await post("/keys/log/append", { value: { base64: "Yg==" } })).json).toMatchObject({ bytes: 2 });
  expect((await api.get("/keys/log")).json).toMatchObject({ value: { base64: "YWI=" } });
});

test("a lifetime can be set with JSON or in the query, and removed", async () => {
  await api.put("/keys/session", { value: "x", ttlMs: 60_000 });
  expect((await api.get("/keys/session")).json).toMatchObject({ ttlMs: expect.any(Number) as number });
  await post("/keys/session/expire", { ttlMs: null });
  expect((await api.get("/keys/session")).json).not.toHaveProperty("ttlMs");
  await api.put("/keys/session?ttlMs=60000", "raw");
  const { expiresAt } = (await api.get("/keys/session")).json;
  expect(Number(expiresAt)).toBeGreaterThan(Date.now());
  expect((await post("/keys/nobody/expire", { ttlMs: 1 })).status).toBe(404);
});

test.each([
  [{ value: "x", ttlMs: 0 }],
  [{ value: "x", ttlMs: 1.5 }],
  [{ value: "x", ttlMs: 1_000, expiresAt: 4_102_444_800_000 }],
  [{ value: "x", ttl: 1_000 }],
])("PUT %j is refused, and nothing changes", async (body) => {
  expect((await api.put("/keys/refused", body)).status).toBe(400);
  expect((await api.get("/keys/refused")).status).toBe(404);
});

test("a put can require a value, and return the previous one", async () => {
  await api.put("/keys/owner", { value: "me" });
  expect((await api.put("/keys/owner", { value: "you", ifValue: "she" })).status).toBe(412);
  expect((await api.put("/keys/owner", { value: "you", ifValue: "me", previous: true })).json).toMatchObject({
    previous: "me",
  });
});

test("a list can include values", async () => {
  await api.put("/keys/fruit:1", { value: "apple" });
  const { json } = await api.get("/keys?prefix=fruit:&values=true");
  expect(json).toMatchObject({ keys: ["fruit:1"], entries: [{ key: "fruit:1", value: "apple" }] });
});

test("/count counts a partition, or a range of it", async () => {
  for (const day of ["05-01", "05-02", "06-01"]) await api.put(`/keys/orders:ann~${day}`, { value: "tea" });
  expect((await api.get("/count?prefix=orders:ann~")).json).toEqual({ count: 3 });
  expect((await api.get("/count?prefix=orders:ann~&from=05-02&to=06&timeoutMs=60000")).json).toEqual({ count: 1 });
  for (const query of ["", "?prefix=orders:"]) {
    const detail = expect.stringContaining("count needs a prefix with a partition key") as string;
    expect(await api.get(`/count${query}`)).toMatchObject({ status: 400, json: { detail } });
  }
});

test("a batch can have every operation on keys", async () => {
  const operations = [
    { op: "increment", key: "batched", by: 2 },
    { op: "append", key: "batched", value: "0" },
    { op: "expire", key: "batched", ttlMs: 60_000 },
    { op: "get", key: "batched" },
  ];
  const { json } = await post("/batch", { operations });
  expect(json).toMatchObject({ results: [{ value: "2" }, { bytes: 2 }, { status: "ok" }, { value: "20" }] });
});
