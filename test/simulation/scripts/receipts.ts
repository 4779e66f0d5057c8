// Scripted scenarios for retries whose key was written since their first attempt (C21).
import { rangeVersion } from "../../../shared/protocol/range-check.ts";
import type { Message } from "../world/network.ts";
import { damageValue } from "./healing.ts";
import { retryFields } from "./retries.ts";
import { A, B, C, FIRST, KEY, resultOf, type Script, type Scripts, SECOND, sentBy, step, writes } from "./script.ts";

const INCREMENT = { op: "increment", key: KEY };

/** A commit of `kv.transaction` that has read nothing. */
function overwrite(client: string): Message {
  return { op: "atomic", changes: [{ op: "put", key: KEY, value: client }], operation: `${client}!1` };
}

/** Ann's commit is applied, and Bob's lost. Cem's reaches the next leader before their retries. */
const OVERWRITTEN: Script = {
  readCache: true,
  run(cluster) {
    const retry = { firstEpoch: 1, firstAfter: cluster.must(overwrite("dora"))["version"] };
    cluster.must(overwrite("ann"));
    cluster.world.runFor(3_000); // the journal is emptied, so the next leader has no need to read the key
    cluster.failOver();
    cluster.must(overwrite("cem"));
    return ["ann", "bob"].flatMap((client) => [
      resultOf(cluster.ask({ ...overwrite(client), ...retry })),
      cluster.get(),
    ]);
  },
  withRule: ["ok", "cem", "ok", "bob"],
  withoutRule: ["TIMEOUT", "cem", "TIMEOUT", "cem"],
};

/** Ann's request is applied, Bob's is lost, and Cem's follows. Then both retry at the next leader. */
function retriesOf(request: Message, restartsNodes = false): Script["run"] {
  return (cluster) => {
    const retry = retryFields(cluster);
    for (const operation of ["ann#1", "cem#1"]) cluster.must({ ...request, operation });
    for (const node of restartsNodes ? [A, B, C] : []) {
      cluster.world.crashNode(node);
      cluster.world.startNode(node);
    }
    cluster.failOver();
    const answers = ["ann#1", "bob#1"].map((operation) => cluster.ask({ ...request, operation, ...retry }));
    return [...answers.map(resultOf), cluster.get()];
  };
}

/** A delete finds nothing, the put behind it is applied, and the delete is retried. */
function overtakenDelete(deleteId: string, putId: string): Script {
  return {
    run(cluster) {
      const first = { op: "delete", key: KEY, found: true, operation: deleteId };
      const retry = { ...first, ...retryFields(cluster) };
      cluster.ask(first);
      cluster.put("new", { ifAbsent: true, operation: putId });
      return [resultOf(cluster.ask(retry)), cluster.get()];
    },
    withRule: ["TIMEOUT", "new"],
    withoutRule: ["ok", "NOT_FOUND"],
  };
}

/**
 * Only A gets Ann's increment. The second leader commits Bob's without it, and dies before it writes
 * the key. The third reads A, and so repairs the key to Ann's value before it writes Bob's.
 * @param diesAfterRepair A fourth leader then finds replicas that agree.
 */
function recoveredOverAbandoned(diesAfterRepair: boolean): Script {
  return {
    run(cluster) {
      const { world } = cluster;
      const first = { ...INCREMENT, by: "100", operation: "ann#1" };
      const retry = { ...first, ...retryFields(cluster) };
      const deliverAnns = cluster.drop(writes({ to: [B, C], key: KEY }));
      cluster.ask({ ...first, timeoutMs: 50 });
      const hearA = cluster.drop(sentBy(A));
      cluster.failOver();
      deliverAnns();
      const bobs = writes({ key: KEY, value: "1" });
      const deliverBobs = cluster.drop(bobs);
      cluster.must({ op: "atomic", changes: [INCREMENT], operation: "bob!1" });
      world.crashCoordinator(SECOND);
      world.crashNode(B);
      hearA();
      world.startCoordinator(FIRST);
      cluster.runUntilSent((passing) => passing.from === FIRST && bobs(passing));
      if (diesAfterRepair) cluster.failOver();
      deliverBobs();
      return [resultOf(cluster.ask({ ...retry, timeoutMs: 10_000 })), cluster.get()];
    },
    withRule: ["101", "101"],
    withoutRule: ["100", "1"],
  };
}

/**
 * Only A gets Ann's put. Bob's transaction finds the partition empty at B and C, which settles
 * nothing, and its leader dies before it writes the key. The next one repairs it to Ann's value.
 */
const RECOVERED_AFTER_RANGE: Script = {
  run(cluster) {
    const { world } = cluster;
    const [prefix, key] = ["invoices~", "invoices~1"];
    const first = { op: "put", key, value: "ann", ifAbsent: true, operation: "ann#1" };
    const retry = { ...first, ...retryFields(cluster) };
    const deliverAnns = cluster.drop(writes({ to: [B, C], value: "ann" }));
    cluster.ask({ ...first, timeoutMs: 50 });
    const hearA = cluster.drop(sentBy(A));
    const deliverBobs = cluster.drop(writes({ key, value: "bob" }));
    const checks = [{ key: prefix, from: "", version: rangeVersion(prefix, []) }];
    cluster.must({ op: "atomic", checks, changes: [{ op: "put", key, value: "bob" }], operation: "bob!1" });
    world.crashNode(B);
    hearA();
    cluster.failOver();
    deliverAnns();
    deliverBobs();
    return [resultOf(cluster.ask({ ...retry, timeoutMs: 10_000 })), cluster.get(key)];
  },
  withRule: ["TIMEOUT", "bob"],
  withoutRule: ["ok", "bob"],
};

/** Ann's increment is applied. Bob's transaction follows it, and is finished by the next leader. */
const RECOVERED_AFTER_APPLIED: Script = {
  run(cluster) {
    const first = { ...INCREMENT, by: "100", operation: "ann#1" };
    const retry = { ...first, ...retryFields(cluster) };
    cluster.must(first);
    cluster.drop(writes({ from: FIRST, key: KEY, value: "101" }));
    cluster.must({ op: "atomic", changes: [INCREMENT], operation: "bob!1" });
    cluster.failOver();
    return [resultOf(cluster.ask(retry)), cluster.get()];
  },
  withRule: ["100", "101"],
  withoutRule: ["TIMEOUT", "101"],
};

export const RECEIPT_SCRIPTS: Scripts = {
  C21: { run: retriesOf(INCREMENT), withRule: ["1", "3", "3"], withoutRule: ["3", "4", "4"] },

  "C21-commit": {
    run: retriesOf({ op: "atomic", changes: [INCREMENT, { op: "put", key: "other", value: "1" }] }),
    withRule: ["ok", "ok", "3"],
    withoutRule: ["ok", "ok", "4"],
  },

  "C21-blind": OVERWRITTEN,
  "C21-cold": OVERWRITTEN,

  "C21-damaged": {
    run(cluster) {
      cluster.put("old", { consistency: "all" });
      cluster.failOver();
      cluster.world.runFor(1_000);
      for (const node of [A, B, C]) damageValue(cluster, node);
      return [resultOf(cluster.ask(overwrite("ann"))), cluster.get()];
    },
    withRule: ["ok", "ann"],
    withoutRule: ["DAMAGED", "DAMAGED"],
  },

  "C21-gap": { run: retriesOf(INCREMENT, true), withRule: ["TIMEOUT", "TIMEOUT", "2"], withoutRule: ["3", "4", "4"] },

  // Only A gets Ann's increment. The next leader counts on without it, and then only A has receipts.
  "C21-abandoned": {
    run(cluster) {
      const { world } = cluster;
      const retry = retryFields(cluster);
      cluster.must({ ...INCREMENT, operation: "cem#1" });
      const first = { ...INCREMENT, by: "10", operation: "ann#1" };
      const deliver = cluster.drop(writes({ to: [B, C] }));
      cluster.ask({ ...first, timeoutMs: 50 });
      const hearA = cluster.drop(
        (passing) => sentBy(A)(passing) && ("found" in passing.message || "results" in passing.message),
      );
      cluster.failOver();
      deliver();
      world.runFor(50);
      cluster.must({ ...INCREMENT, operation: "cem#2" });
      world.runFor(20);
      hearA();
      cluster.drop((passing) => passing.to !== A && step("receipts")(passing));
      return [resultOf(cluster.ask({ ...first, ...retry })), cluster.get()];
    },
    withRule: ["12", "12"],
    withoutRule: ["11", "2"],
  },

  "C21-recovered": recoveredOverAbandoned(false),
  "C21-repaired": recoveredOverAbandoned(true),
  "C21-range": RECOVERED_AFTER_RANGE,
  "C21-recorded": RECOVERED_AFTER_APPLIED,

  "C21-order": overtakenDelete("ann#9", "ann#10"),
  "C21-old-id": overtakenDelete("ann:2", "ann:1"),

  // Two retries wait behind a refused one, and arrive in the wrong order.
  "C21-batch": {
    run(cluster) {
      const put = { op: "put", key: KEY, ...retryFields(cluster) };
      const answers = [
        { value: "other", ifPresent: true, operation: "bob#1" },
        { value: "second", operation: "ann#2" },
        { value: "first", operation: "ann#1" },
      ].map((fields) => cluster.send({ ...put, ...fields }));
      return [...answers.map((answer) => resultOf(answer())), cluster.get()];
    },
    withRule: ["CONDITION_FAILED", "ok", "TIMEOUT", "second"],
    withoutRule: ["CONDITION_FAILED", "ok", "ok", "first"],
  },
};
