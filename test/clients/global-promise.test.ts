// An application that replaces the global `Promise`, as in `global.Promise = require("bluebird")`.
import { withBackend } from "bullmq";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from "vitest";
import type { TestCluster } from "../../coordinator/testing/cluster.ts";
import { bullmqBackend } from "../../shared/adapters/bullmq.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";
import { startSmallCluster } from "./small-cluster.ts";

/** As in Bluebird 3.7, `allSettled` returns objects with methods, and without a `status`. */
class ForeignPromise<Value> extends Promise<Value> {}
const allOf = ForeignPromise.all.bind(ForeignPromise);
const inspect = (promise: unknown): Promise<object> =>
  ForeignPromise.resolve(promise).then(
    (value) => ({ isFulfilled: () => true, value: () => value }),
    (reason: unknown) => ({ isFulfilled: () => false, reason: () => reason }),
  );
Reflect.set(ForeignPromise, "allSettled", (promises: Iterable<unknown>) =>
  ForeignPromise.all([...promises].map(inspect)),
);
// As in es6-promise 4, `all` takes no other iterable than an array.
Reflect.set(ForeignPromise, "all", (promises: unknown) =>
  Array.isArray(promises) ? allOf(promises) : ForeignPromise.reject(new Error("not an array")),
);

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startSmallCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());
beforeEach(() => void vi.stubGlobal("Promise", ForeignPromise));
afterEach(() => void vi.unstubAllGlobals());

test("a transaction returns the result of its function", async () => {
  expect(await kv.transaction(() => "done")).toBe("done");
});

test("a transaction whose function throws writes nothing", async () => {
  const transfer = kv.transaction((tx) => {
    tx.put("debit", "5");
    throw new Error("no such account");
  });
  await expect(transfer).rejects.toThrow("no such account");
  expect(await kv.get("debit")).toBeNull();
});

test("calls for many keys have a status for each", async () => {
  const writing = kv.putMany([
    ["apple", "1"],
    ["", "2"],
  ]);
  await expect(writing).rejects.toMatchObject({ results: [{ status: "fulfilled" }, { status: "rejected" }] });
});

test("BullMQ's backend returns results and errors", async () => {
  const queue = new (withBackend(bullmqBackend(kv)).Queue)("mail", { connection: {} });
  const job = await queue.add("welcome", {}, { jobId: "first" });
  expect(job.id).toBe("first");
  await expect(job.promote()).rejects.toThrow("not in the delayed state");
  await queue.close();
});
