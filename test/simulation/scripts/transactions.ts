// Scripted scenarios for transactions (T). With one copy, the journal of each key is on another
// node. transactions.slow.test.ts has the scenarios that need two disjoint quorums.
import type { ChangedKey } from "../../../shared/protocol/client-messages.ts";
import type { Message } from "../world/network.ts";
import { retryOf } from "./leader.ts";
import {
  A,
  B,
  C,
  expirySweep,
  FIRST,
  KEY,
  resultOf,
  type ScriptedCluster,
  type Scripts,
  SECOND,
  step,
  writes,
} from "./script.ts";

function putAll(keys: readonly string[], value: string): Message {
  return { op: "atomic", changes: keys.map((key) => ({ op: "put", key, value })) };
}

function transfer(from: string, to: string): Message {
  const changes = [
    { op: "increment", key: `bank~${from}`, by: "-10" },
    { op: "increment", key: `bank~${to}`, by: "10" },
  ];
  return { op: "atomic", changes };
}

function snapshotOf(keys: readonly string[]): Message {
  return { op: "snapshot", checks: keys.map((key) => ({ key, version: null })) };
}

function valuesIn({ changed }: Message): unknown[] {
  return (changed as readonly ChangedKey[]).map(({ found }) => found?.value);
}

/**
 * The leader dies and C falls silent, so that the next leader has to rewrite all 16 journals. Each
 * write takes 100 ms.
 * @returns how soon a put succeeds
 */
function putAfterFailover(cluster: ScriptedCluster, key: string): string {
  const { timers } = cluster.world;
  cluster.drop(({ from, to }) => from === SECOND && to === C);
  cluster.delay(100, writes({ from: SECOND }));
  cluster.failOver();
  const startedAt = timers.now;
  cluster.must({ op: "put", key, value: "new", timeoutMs: 10_000 });
  return timers.now - startedAt < 1_000 ? "after its own journals" : "after all journals";
}

export const TRANSACTION_SCRIPTS: Scripts = {
  // The scan begins while the checked slots are confirmed. From then on a newer leader may change
  // them, so the transaction has to come before the scan.
  "T12-listing": {
    run(cluster) {
      const key = "list~a";
      const checks = [0, 1, 2, 3, 4, 5, 6].map((slot) => ({ key: cluster.keyIn(slot), version: null }));
      const committed = cluster.send({ ...putAll([key], "1"), checks });
      cluster.runUntilSent(writes());
      const release = cluster.hold(({ message }) => "reads" in message);
      const scanned = cluster.send({ op: "scan", prefix: "list~" });
      cluster.world.runFor(50);
      cluster.delay(20, writes());
      release();
      return [resultOf(committed()), scanned()["keys"]];
    },
    withRule: ["ok", ["list~a"]],
    withoutRule: ["ok", []],
  },

  // One of two journals misses the transaction.
  T1: {
    copies: 1,
    run(cluster) {
      const keys = [cluster.keyOn("A"), cluster.keyOn("B")];
      cluster.drop(writes({ from: FIRST, to: [B] }));
      const { status } = cluster.ask({ ...putAll(keys, "1"), timeoutMs: 300 });
      cluster.failOver();
      return { status, other: cluster.get(keys[1]) };
    },
    withRule: { status: "error", other: "NOT_FOUND" },
    withoutRule: { status: "ok", other: "NOT_FOUND" },
  },

  // A transfer within one partition reaches only A. The next leader makes another one without A,
  // and then repairs A.
  "T1-single": {
    run(cluster) {
      const accounts = ["bank~ann", "bank~bob", "bank~cy"];
      cluster.must(putAll(accounts, "100"));
      cluster.world.runFor(100);
      cluster.drop(writes({ from: FIRST, to: [B, C] }));
      cluster.send(transfer("ann", "bob"));
      cluster.world.runFor(100);
      const end = cluster.drop(({ from, to }) => from === SECOND && to === A);
      cluster.failOver();
      cluster.must(transfer("ann", "cy"));
      end();
      cluster.world.runFor(10_000);
      return accounts.reduce((sum, key) => sum + Number(cluster.get(key)), 0);
    },
    withRule: 300,
    withoutRule: 310,
  },

  // The second put gets its version while the transaction waits for the lock behind it.
  "T2-version": {
    run(cluster) {
      cluster.delay(20, writes());
      for (const value of ["1", "2"]) cluster.send({ op: "put", key: KEY, value });
      cluster.must(putAll([KEY], "3"));
      return cluster.get();
    },
    withRule: "3",
    withoutRule: "2",
  },

  T4: {
    run(cluster) {
      cluster.put("old");
      cluster.delay(100, writes({ key: KEY }));
      cluster.must(putAll([KEY], "new"));
      return cluster.get();
    },
    withRule: "new",
    withoutRule: "old",
  },

  // The slot moves before the key is written. C lacks the old value, so the move writes it again,
  // under a version above the transaction's (M3).
  "T5-fresh": {
    run(cluster) {
      const ends = [cluster.drop(writes({ to: [C], key: KEY })), cluster.drop(writes({ key: KEY, value: "new" }))];
      cluster.put("old");
      cluster.must(putAll([KEY], "new"));
      const moved = cluster.send({ op: "setreplica", rf: 2 });
      cluster.runUntilSent(step("seal"));
      for (const end of ends) end();
      moved();
      return cluster.get();
    },
    withRule: "new",
    withoutRule: "old",
  },

  // The leader dies before it has emptied the journal.
  "T5-origin": {
    run(cluster) {
      cluster.must(putAll([KEY], "old"));
      cluster.put("new");
      cluster.failOver();
      return cluster.get();
    },
    withRule: "new",
    withoutRule: "old",
  },

  // The leader dies when it has written one of two keys.
  T6: {
    copies: 1,
    run(cluster) {
      const keys = [cluster.keyOn("A"), cluster.keyOn("B")];
      cluster.drop(writes({ from: FIRST, to: [B], value: "1" }));
      cluster.must(putAll(keys, "1"));
      cluster.world.runFor(100);
      cluster.failOver();
      return keys.map((key) => cluster.get(key));
    },
    withRule: ["1", "1"],
    withoutRule: ["1", "NOT_FOUND"],
  },

  // The leader dies before it writes the keys. The next one gets an increment when it has read one
  // of two journals.
  "T7-lock": {
    copies: 1,
    run(cluster) {
      const keys = [cluster.keyOn("A"), cluster.keyOn("B")];
      cluster.drop(writes({ from: FIRST, value: "10" }));
      cluster.must(putAll(keys, "10"));
      cluster.delay(500, (passing) => passing.from === SECOND && passing.to === B && step("list")(passing));
      cluster.failOver();
      return resultOf(cluster.ask({ op: "increment", key: keys[0] }));
    },
    withRule: "11",
    withoutRule: "1",
  },

  T10: {
    run(cluster) {
      const create = { ...putAll([KEY], "1"), checks: [{ key: KEY, version: null }], operation: "client:1" };
      const retry = retryOf(cluster, create);
      cluster.must(create);
      cluster.failOver();
      return resultOf(cluster.ask(retry));
    },
    withRule: "ok",
    withoutRule: "CONDITION_FAILED",
  },

  // Two transactions are committed, and the slot moves before the first one has written the key.
  T11: {
    run(cluster) {
      const end = cluster.drop(writes({ key: KEY, value: "1" }));
      cluster.must(putAll([KEY], "1"));
      cluster.world.runFor(20); // or the next journal would share a batch with the dropped write
      cluster.must(putAll([KEY], "2"));
      const moved = cluster.send({ op: "setreplica", rf: 2 });
      cluster.runUntilSent(step("seal"));
      end();
      moved();
      return cluster.get();
    },
    withRule: "2",
    withoutRule: "1",
  },

  T13: {
    run(cluster) {
      cluster.must(putAll([cluster.keyIn(0)], "1"));
      return putAfterFailover(cluster, cluster.keyIn(15));
    },
    withRule: "after its own journals",
    withoutRule: "after all journals",
  },

  // The key is in the first slot, and its open transaction also needs the last one.
  "T13-undecided": {
    run(cluster) {
      const [first, last] = [cluster.keyIn(0), cluster.keyIn(15)];
      cluster.must(putAll([first, last], "1"));
      return putAfterFailover(cluster, first);
    },
    withRule: "after its own journals",
    withoutRule: "after all journals",
  },

  // The last item is sold, and the leader dies. The buyer retries, and another one comes too late.
  T14: {
    run(cluster) {
      const changes = [
        { op: "increment", key: "orders" },
        { op: "increment", key: "stock", by: "-1", min: "0" },
      ];
      const order = { op: "atomic", changes, operation: "client:1" };
      cluster.must({ op: "put", key: "stock", value: "1" });
      const retry = retryOf(cluster, order);
      cluster.must(order);
      cluster.failOver();
      const results = [retry, { ...order, operation: "client:2" }].map(
        (request) => cluster.ask(request)["code"] ?? "ok",
      );
      return { results, orders: cluster.get("orders"), stock: cluster.get("stock") };
    },
    withRule: { results: ["ok", "OUT_OF_BOUNDS"], orders: "1", stock: "0" },
    withoutRule: { results: ["ok", "ok"], orders: "2", stock: "0" },
  },

  // A has answered the snapshot's read, and B gets its own after a commit of both keys.
  T18: {
    copies: 1,
    run(cluster) {
      const keys = [cluster.keyOn("A"), cluster.keyOn("B")];
      cluster.must(putAll(keys, "old"));
      cluster.world.runFor(100);
      const end = cluster.delay(200, ({ to, message }) => to === B && "reads" in message);
      const read = cluster.send(snapshotOf(keys));
      cluster.world.runFor(20);
      end();
      cluster.must(putAll(keys, "new"));
      return valuesIn(read());
    },
    withRule: ["old", "old"],
    withoutRule: ["old", "new"],
  },

  "T18-expiry": {
    run(cluster) {
      cluster.drop(expirySweep);
      cluster.put("session", { ttlMs: 50 });
      cluster.world.runFor(100);
      return valuesIn(cluster.must(snapshotOf([KEY])));
    },
    withRule: [],
    withoutRule: ["session"],
  },
};
