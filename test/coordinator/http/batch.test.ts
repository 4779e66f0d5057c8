// POST /batch, against a real coordinator and a real storage node.
import { afterAll, beforeAll, expect, test } from "vitest";
import { BATCH_OPS_MAX, VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import { until } from "../../support/polling.ts";
import { closeAll, RestCluster, type Api } from "./rest.ts";

type Result = Record<string, unknown>;

let cluster: RestCluster;
let api: Api;

beforeAll(async () => {
  cluster = await RestCluster.start(1);
  api = cluster.api;
});
afterAll(closeAll);

async function batchOnce(operations: readonly object[]): Promise<Result[]> {
  const { status, json, text } = await api.ask("POST", "/batch?timeoutMs=30000", { body: { operations } });
  expect(status, text).toBe(200);
  return json["results"] as Result[];
}

/**
 * The leader shares this thread. If a large batch or its validation blocks that for two seconds, it
 * refuses operations until its next heartbeat is confirmed (C10). Those are sent again.
 */
function batch(...operations: object[]): Promise<Result[]> {
  const results = operations.map((): Result => ({ code: "NO_LEADER" }));
  const refused = (): number[] => [...results.keys()].filter((index) => results[index]?.["code"] === "NO_LEADER");
  return until("a batch without refusals", async () => {
    const places = refused();
    const answers = await batchOnce(places.map((place) => operations[place] as object));
    for (const [index, place] of places.entries()) results[place] = answers[index] as Result;
    return refused().length === 0 && results;
  });
}

test("every operation gets a result, and both results and operations on one key keep their order", async () => {
  const results = await batch(
    { op: "put", key: "a", value: "1" },
    { op: "put", key: "a", value: { base64: "/w==" } },
    { op: "get", key: "a", consistency: "all" },
    { op: "put", key: "b", value: "x", ifAbsent: true },
    { op: "put", key: "b", value: "y", ifAbsent: true },
    { op: "delete", key: "b" },
    { op: "delete", key: "b" },
    { op: "get", key: "b" },
  );
  const ok = { status: "ok", version: expect.any(String) as string };
  const error = (code: string): object => ({ status: "error", code, retryable: false, outcome: "failed" });
  expect(results).toMatchObject([
    ok,
    ok,
    { ...ok, value: { base64: "/w==" } },
    ok,
    { ...error("CONDITION_FAILED"), version: results[3]?.["version"] },
    ok,
    error("NOT_FOUND"),
    error("NOT_FOUND"),
  ]);
  expect(results[2]?.["version"]).toBe(results[1]?.["version"]);
});

test("a read of a key also waits for large values that come before it", async () => {
  const values = ["a", "b", "c"].map((letter) => letter.repeat(300_000));
  const puts = values.map((value) => ({ op: "put", key: "large", value }));
  const results = await batch(...puts, { op: "get", key: "large" });
  expect(String(results[3]?.["value"]).slice(0, 1)).toBe("c");
});

test("a bad key or value fails only its own operation", async () => {
  const long = "k".repeat(1025);
  const results = await batch(
    { op: "put", key: "c", value: "x".repeat(VALUE_BYTES_MAX_DEFAULT + 1) },
    { op: "put", key: long, value: "1" },
    { op: "put", key: "c", value: "\ud800" },
    { op: "get", key: "\ud800" },
    { op: "put", key: "c", value: "1", consistency: "one", ifVersion: "1.1" },
    { op: "put", key: "c", value: "good" },
    { op: "get", key: "c" },
  );
  expect(results.map(({ code, value }) => code ?? value ?? "ok")).toEqual([
    "TOO_LARGE",
    "TOO_LARGE",
    "BAD_REQUEST",
    "BAD_REQUEST",
    "BAD_REQUEST",
    "ok",
    "good",
  ]);
});

test("the largest batch is executed", async () => {
  const puts = Array.from({ length: BATCH_OPS_MAX }, (_, index) => ({
    op: "put",
    key: `many:${index}`,
    value: String(index),
  }));
  expect((await batch(...puts)).filter(({ status }) => status === "ok")).toHaveLength(BATCH_OPS_MAX);
  const last = await batch({ op: "get", key: `many:${BATCH_OPS_MAX - 1}` });
  expect(last).toMatchObject([{ status: "ok", value: String(BATCH_OPS_MAX - 1) }]);
});

test.each([
  [{}, "operations"],
  [{ operations: [] }, "operations"],
  [{ operations: [{ op: "get" }] }, "key"],
  [{ operations: [{ op: "put", key: "a", value: 5 }] }, "value"],
  [{ operations: [{ op: "put", key: "a", value: { base64: "/w==", more: 1 } }] }, "value"],
  [{ operations: [{ op: "steal", key: "a" }] }, "op"],
  [{ operations: [{ op: "get", key: "a", consistancy: "all" }] }, "consistancy"],
  [{ operations: Array.from({ length: BATCH_OPS_MAX + 1 }, () => ({ op: "get", key: "a" })) }, String(BATCH_OPS_MAX)],
])("a malformed batch gets 400, and none of its operations is executed (%#)", async (body, word) => {
  const { json } = await api.ask("POST", "/batch", { body });
  expect(json).toMatchObject({ status: 400, code: "BAD_REQUEST", detail: expect.stringContaining(word) as string });
});

test("an operation that a standby refuses does not fail the rest of its batch", async () => {
  const standby = await (await RestCluster.start(1)).startStandby();
  const increment = { op: "increment", key: "a" };
  const operations = [{ op: "put", key: "a", value: "1", ifVersion: "7" }, increment, increment];
  const { json } = await standby.ask("POST", "/batch?timeoutMs=60000", { body: { operations } });
  expect(json).toMatchObject({ results: [{ code: "BAD_REQUEST" }, { value: "1" }, { value: "2" }] });
});
