// What a retry gets from receipts (C21). scripts/receipts.ts has the cases in which it gets nothing.
import { expect, test } from "vitest";
import { OPERATION_ID_CHARS_MAX } from "../../shared/limits.ts";
import { SEED } from "../support/seed.ts";
import { retryFields } from "./scripts/retries.ts";
import { A, KEY, ScriptedCluster, step } from "./scripts/script.ts";
import type { Message } from "./world/network.ts";

const newCluster = (): ScriptedCluster => new ScriptedCluster(SEED, new Set(), { readCache: true });
const essence = ({ id: _id, ttlMs: _ttlMs, ...answer }: Message): Message => answer;

test.each(["ann#1", "ann!1", "ann:1", "f3a9"])("each update of %s gets its first answer again", (client) => {
  const cluster = newCluster();
  const retry = retryFields(cluster);
  const updates = [
    { op: "increment", by: "-5", ttlMs: 60_000 },
    { op: "append", value: "é 1" },
    { op: "expire", ttlMs: 50_000 },
    { op: "delete", found: true },
    { op: "put", value: "a b", ifAbsent: true },
    { op: "put", value: "7", ifValue: "a b" },
  ].map((update, index) => ({ ...update, key: KEY, operation: client + index }));
  const answers = updates.map((update) => essence(cluster.must(update)));
  cluster.increment();
  cluster.world.crashNode(A);
  cluster.failOver();
  expect(updates.map((update) => essence(cluster.must({ ...update, ...retry })))).toEqual(answers);
  expect(cluster.get()).toBe("8");
});

test.each(["a b#1", "é#1", "\ud800!1"])("the id %j, which no receipt can hold, is not applied twice", (operation) => {
  const cluster = newCluster();
  const first = { op: "increment", key: KEY, operation };
  const retry = { ...first, ...retryFields(cluster) };
  cluster.must(first);
  cluster.increment();
  cluster.failOver();
  expect([cluster.ask(retry)["outcome"], cluster.get()]).toEqual(["unknown", "2"]);
});

test.each([
  ["the sweep", { op: "ping" }, 5_000],
  ["a refused transaction", { op: "atomic", changes: [{ op: "put", key: KEY, value: "", ifPresent: true }] }, 30],
])("the chain continues through an expiry that %s has found", (_name, finder, waitMs) => {
  const cluster = newCluster();
  const first = { op: "increment", key: KEY, by: "5", ttlMs: 20, operation: "ann#1" };
  const retry = { ...first, ...retryFields(cluster) };
  cluster.must(first);
  cluster.world.runFor(waitMs);
  cluster.ask(finder);
  cluster.increment();
  cluster.failOver();
  expect([cluster.must(retry)["value"], cluster.get()]).toEqual(["5", "1"]);
});

test("a write without an id, as from REST, leaves no gap", () => {
  const cluster = newCluster();
  const retry = { op: "increment", key: KEY, operation: "ann#1", ...retryFields(cluster) };
  cluster.increment();
  cluster.failOver();
  expect(cluster.must(retry)["value"]).toBe("2");
});

test("thousands of retries with the longest ids and counters share a few pages of receipts", () => {
  const cluster = newCluster();
  const start = -(2n ** 63n);
  cluster.put(String(start), { ttlMs: 3_600_000 });
  const retry = retryFields(cluster);
  const increments = Array.from({ length: 3_000 }, (_, index) => ({
    op: "increment",
    key: KEY,
    operation: `#${index}`.padStart(OPERATION_ID_CHARS_MAX, '"'),
  }));
  const askAll = (requests: readonly Message[]): unknown[] =>
    requests.map((request) => cluster.send(request)).map((answer) => answer()["value"]);
  askAll(increments.slice(0, 2_500));
  cluster.failOver();
  let pages = 0;
  cluster.drop((passing) => ((pages += Number(passing.to === A && step("receipts")(passing))), false));
  const values = askAll(increments.map((increment) => ({ ...increment, ...retry })));
  expect(values).toEqual(increments.map((_, index) => String(start + BigInt(index + 1))));
  expect(pages).toBeLessThan(50);
});

test("plain puts and deletes carry none, also for a cached key", () => {
  const cluster = newCluster();
  const lines: string[] = [];
  cluster.drop(({ message }) => (lines.push(JSON.stringify(message)), false));
  cluster.increment();
  expect(lines.splice(0).join()).toContain("receipt");
  cluster.put("plain", { operation: "ann#1" });
  cluster.must({ op: "delete", key: KEY, operation: "ann#2" });
  expect(lines.join()).not.toContain("receipt");
});
