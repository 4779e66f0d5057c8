// POST /atomic, against a real coordinator and a real storage node.
import { afterAll, beforeAll, expect, test } from "vitest";
import { ATOMIC_BYTES_MAX, ATOMIC_CHECKED_KEYS_MAX, ATOMIC_KEYS_MAX } from "../../../shared/limits.ts";
import { always, closeAll, type HttpAnswer, RestCluster, serveFake } from "./rest.ts";

let cluster: RestCluster;

beforeAll(async () => {
  cluster = await RestCluster.start(1);
});
afterAll(closeAll);

const atomic = (body: object): Promise<HttpAnswer> => cluster.api.ask("POST", "/atomic?timeoutMs=30000", { body });
const valueOf = async (key: string): Promise<unknown> => (await cluster.api.get(`/keys/${key}`)).json["value"];

test("changes of several keys get one version, and are made in their order", async () => {
  await cluster.api.put("/keys/old", { value: "1" });
  const { status, json } = await atomic({
    checks: [{ key: "email:a", version: null }],
    changes: [
      { op: "put", key: "email:a", value: "1", ttlMs: 60_000 },
      { op: "put", key: "photo", value: { base64: "/w==" } },
      { op: "put", key: "users", value: "41" },
      { op: "increment", key: "users" },
      { op: "increment", key: "users", by: -2 },
      { op: "delete", key: "old" },
    ],
  });
  expect([status, Object.keys(json)]).toEqual([200, ["version"]]);
  const email = await cluster.api.get("/keys/email:a");
  expect(email.json).toMatchObject({ value: "1", version: json["version"], ttlMs: expect.any(Number) as number });
  expect(await Promise.all(["photo", "users", "old"].map(valueOf))).toEqual([{ base64: "/w==" }, "40", undefined]);
});

test("a check that fails names the key and its version, and nothing changes", async () => {
  const { version } = (await cluster.api.put("/keys/taken", { value: "1" })).json;
  const put = { op: "put", key: "other", value: "1" };
  const taken = await atomic({ checks: [{ key: "taken", version: null }], changes: [put] });
  expect(taken.json).toMatchObject({ status: 412, code: "CONDITION_FAILED", outcome: "failed", key: "taken", version });
  expect(taken.headers.get("etag")).toBeNull();
  const gone = await atomic({ checks: [{ key: "other", version }], changes: [put] });
  expect(gone.json).toMatchObject({ status: 412, key: "other" });
  expect(gone.json).not.toHaveProperty("version");
  expect(await valueOf("other")).toBeUndefined();
});

const put = (key: string, value = "1"): object => ({ op: "put", key, value });
const ABSENT = { key: "a", version: null };
const absent = (length: number): object[] => Array.from({ length }, (_, index) => ({ ...ABSENT, key: `a${index}` }));

test("a transaction can check 1,000 keys", async () => {
  const { status } = await atomic({ checks: absent(ATOMIC_CHECKED_KEYS_MAX), changes: [put("all absent")] });
  expect([status, await valueOf("all absent")]).toEqual([200, "1"]);
});

test.each([
  ["no change and no check", {}, 400, "at least one check or change"],
  [
    "too many keys",
    { changes: Array.from({ length: ATOMIC_KEYS_MAX + 1 }, (_, index) => put(`a${index}`)) },
    400,
    `at most ${ATOMIC_KEYS_MAX} keys`,
  ],
  [
    "too many checked keys",
    { checks: absent(ATOMIC_CHECKED_KEYS_MAX + 1), changes: [put("a")] },
    400,
    `at most ${ATOMIC_CHECKED_KEYS_MAX} keys`,
  ],
  [
    "too many bytes",
    { changes: ["a", "b", "c"].map((key) => put(key, "x".repeat(ATOMIC_BYTES_MAX / 3))) },
    413,
    "at most 2304 KiB",
  ],
  ["too many items to parse", { changes: [put("a"), ...Array<object>(400_000).fill({})] }, 413, "too many items"],
  ["two versions of a key", { checks: [ABSENT, { key: "a", version: "1.1" }], changes: [put("a")] }, 400, '"a"'],
  [
    "a malformed version",
    { checks: [{ key: "a", version: "new" }], changes: [put("a")] },
    400,
    '"new" is not a version',
  ],
  ["an empty key", { changes: [put("a"), put("")] }, 400, "changes/1/key"],
  ["a key that is no text", { changes: [put("a"), put("\ud800")] }, 400, "unpaired surrogate"],
  ["a level", { changes: [{ op: "put", key: "a", value: "1", consistency: "one" }] }, 400, "consistency"],
  ["an unknown change", { changes: [{ op: "append", key: "a", value: "1" }] }, 400, "op"],
  [
    "two lifetimes",
    { changes: [{ op: "put", key: "a", value: "1", ttlMs: 1, expiresAt: 1 }] },
    400,
    "ttlMs, expiresAt",
  ],
])("%s: nothing changes", async (_name, body, status, words) => {
  const { json } = await atomic(body);
  expect(json).toMatchObject({ status, outcome: "failed", detail: expect.stringContaining(words) as string });
  expect(await valueOf("a")).toBeUndefined();
});

test("an increment of a text gets 409 with its key, and nothing changes", async () => {
  await cluster.api.put("/keys/name", { value: "Ann" });
  const { json } = await atomic({ changes: [put("a"), { op: "increment", key: "name" }] });
  expect(json).toMatchObject({ status: 409, code: "NOT_A_NUMBER", outcome: "failed", key: "name" });
  expect(await valueOf("a")).toBeUndefined();
});

test.each([
  ["NO_QUORUM", 503, "failed"],
  ["TIMEOUT", 504, "unknown"],
])("%s gets %i, and its outcome is %s", async (code, status, outcome) => {
  const api = await serveFake(always({ status: "error", code, message: "too few replicas answer" }));
  const { json } = await api.ask("POST", "/atomic", { body: { changes: [put("a")] } });
  expect(json).toMatchObject({ status, code, outcome, detail: "too few replicas answer" });
});

test("C11: a coordinator that does not lead sends the transaction on to the leader", async () => {
  const other = await RestCluster.start(1);
  const standby = await other.startStandby();
  const { json } = await standby.ask("POST", "/atomic?timeoutMs=60000", { body: { changes: [put("a")] } });
  expect((await other.api.get("/keys/a")).json).toMatchObject({ key: "a", version: json["version"] });
});

test("min and max bound an increment, and in a transaction they get 409 with the key and its value", async () => {
  await cluster.api.put("/keys/stock", { value: "2" });
  const take = { op: "increment", key: "stock", by: -3, min: 0 };
  const alone = await cluster.api.ask("POST", "/keys/stock/increment", { body: { by: -3, min: "0" } });
  expect(alone.json).toMatchObject({ value: "2", applied: false });
  const batch = await cluster.api.ask("POST", "/batch", { body: { operations: [take] } });
  expect(batch.json).toMatchObject({ results: [{ value: "2", applied: false }] });
  for (const change of [take, { op: "increment", key: "stock", max: 2 }]) {
    const { json } = await atomic({ changes: [put("a"), change] });
    expect(json).toMatchObject({ status: 409, code: "OUT_OF_BOUNDS", outcome: "failed", key: "stock", value: "2" });
  }
  expect((await atomic({ changes: [{ ...take, min: "none" }] })).status).toBe(400);
  expect((await atomic({ changes: [{ ...take, by: -2 }] })).status).toBe(200);
  expect([await valueOf("a"), await valueOf("stock")]).toEqual([undefined, "0"]);
});
