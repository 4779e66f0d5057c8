// Scripted scenarios for the leader of an embedded store (C18), and for its ways to write.
import { ALONE_BEAT_MS } from "../../../coordinator/core/alone.ts";
import { scanLocally } from "../../../coordinator/embedded/local-scan.ts";
import { ATOMIC_BATCH_KEYS } from "../../../shared/limits.ts";
import type { Message } from "../world/network.ts";
import {
  A,
  FIRST,
  KEY,
  resultOf,
  type Scripts,
  type Script,
  type ScriptedCluster,
  writes,
  expirySweep,
  step,
} from "./script.ts";
import { judge, watch } from "./watches.ts";

const EMBEDDED = { alone: true, members: 1 };
const ITERATIONS = 30;
const ITERATION_MS = 1_200;

/** Too large for one batch, so a commit of it has a journal. */
const LARGE = "x".repeat(70_000);
/** With it, the write of a single key reaches the node in a line. */
const IN_LINE = { report: true };

/** Its large value is in another slot, so the node does not refuse calls for the others. */
function journaled(cluster: ScriptedCluster): Message {
  const taken = [KEY, "p~1", "index~1"].map((key) => cluster.slotOf(key));
  const other = cluster.keyIn([0, 1, 2, 3].find((slot) => !taken.includes(slot))!);
  return {
    op: "atomic",
    changes: [
      { op: "put", key: KEY, value: "1" },
      { op: "put", key: "p~1", value: "1" },
      { op: "put", key: other, value: LARGE },
    ],
  };
}

function commitOf(value: string, keys = [KEY], fields: Message = {}): Message {
  return { op: "atomic", changes: keys.map((key) => ({ op: "put", key, value, ...fields })) };
}

function reopen(cluster: ScriptedCluster): void {
  cluster.world.crashNode(A);
  cluster.node(A).stallDisk(0);
  cluster.world.startNode(A);
  cluster.world.runFor(2_000);
}

/** Whether the leader takes the write with this answer for the latest. */
function replace(cluster: ScriptedCluster, { version }: Message): unknown {
  cluster.world.runFor(100);
  return resultOf(cluster.ask({ op: "put", key: KEY, value: "next", ifVersion: version, ...IN_LINE }));
}

/** The keys of a scan that begins a moment before `release`. */
function scanBefore(cluster: ScriptedCluster, release: () => void): unknown {
  const answer = cluster.send({ op: "scan", prefix: "p~", timeoutMs: 30_000 });
  cluster.world.runFor(100);
  release();
  return answer()["keys"];
}

/** The values that come with an index entry that names `KEY`. */
function followed(cluster: ScriptedCluster): unknown {
  cluster.must({ op: "put", key: "index~1", value: KEY });
  const page = cluster.must({ op: "scan", prefix: "index~", values: true, follow: "", guard: "index~1" });
  return (page["followed"] as Message)["texts"];
}

function onStalledDisk(request: Message): Script {
  return {
    ...EMBEDDED,
    run(cluster) {
      cluster.node(A).stallDisk(15_000);
      return resultOf(cluster.ask(request));
    },
    withRule: "TIMEOUT",
    withoutRule: "ok",
  };
}

export const ALONE_SCRIPTS: Scripts = {
  // A write waits for a thread, and the node refuses heartbeats meanwhile.
  C18: {
    ...EMBEDDED,
    run(cluster) {
      cluster.node(A).stallDisk(15_000);
      cluster.send({ op: "put", key: "first", value: "1", timeoutMs: 30_000 });
      cluster.world.runFor(10_000);
      return resultOf(cluster.ask({ op: "put", key: KEY, value: "2", timeoutMs: 30_000 }));
    },
    withRule: "ok",
    withoutRule: "NO_LEADER",
  },

  // The store is opened again, and each vote takes longer than its timeout.
  "C18-iterations": {
    ...EMBEDDED,
    run({ world }) {
      world.crashCoordinator(FIRST);
      world.runFor(2_000);
      world.startCoordinator(FIRST);
      world.blockIterations(ITERATIONS, ITERATION_MS);
      world.runFor((ITERATIONS - 1) * ITERATION_MS);
      return world.coordinator?.role;
    },
    withRule: "leader",
    withoutRule: "waiting",
  },

  T15: {
    ...EMBEDDED,
    run(cluster) {
      const keys = Array.from({ length: 100 }, (_, index) => `key ${index}`);
      for (const value of ["1", "2", "3", "4"]) {
        cluster.node(A).stallDisk(1_000);
        cluster.send(commitOf(value, keys));
        cluster.world.runFor(100);
        reopen(cluster);
        if (new Set(keys.map((key) => cluster.stored(A, key)?.value)).size > 1) return "torn";
      }
      return "whole";
    },
    withRule: "whole",
    withoutRule: "torn",
  },

  // A value moves to another key, and the leader does not know yet that the disk is full.
  "T15-refusal": {
    ...EMBEDDED,
    run(cluster) {
      cluster.drop(({ message }) => message["op"] === "heartbeat");
      cluster.put("1");
      cluster.node(A).disk.admission = "deletes";
      cluster.ask({
        op: "atomic",
        changes: [
          { op: "delete", key: KEY },
          { op: "put", key: "other", value: "1" },
        ],
      });
      return [KEY, "other"].filter((key) => cluster.get(key) === "1").length;
    },
    withRule: 1,
    withoutRule: 0,
  },

  "T15-durable": onStalledDisk({
    ...commitOf("1"),
    checks: Array.from({ length: ATOMIC_BATCH_KEYS }, (_, index) => ({ key: `key ${index}`, version: null })),
  }),

  "T15-predecessor": {
    ...EMBEDDED,
    readCache: true,
    run(cluster) {
      cluster.node(A).stallDisk(100);
      const first = cluster.send(commitOf(LARGE));
      cluster.must(commitOf("small"));
      return replace(cluster, first());
    },
    withRule: "CONDITION_FAILED",
    withoutRule: "ok",
  },

  Q4: {
    ...EMBEDDED,
    run(cluster) {
      cluster.drop(writes({ key: "p~1" }));
      cluster.must({
        op: "atomic",
        changes: [
          { op: "put", key: "p~1", value: "1" },
          // In the same slot, a large value would be a reason of its own to ask the leader.
          { op: "put", key: cluster.keyBeside("p~1"), value: LARGE },
        ],
      });
      const { ownNode, timers } = cluster.world;
      return scanLocally(ownNode!.alone, { op: "scan", prefix: "p~" }, timers.now)?.keys ?? "asks the leader";
    },
    withRule: "asks the leader",
    withoutRule: [],
  },

  Q5: {
    ...EMBEDDED,
    run(cluster) {
      const release = cluster.hold(writes({ key: "p~1" }));
      cluster.must(journaled(cluster));
      return scanBefore(cluster, release);
    },
    withRule: ["p~1"],
    withoutRule: [],
  },

  "Q5-recovered": {
    ...EMBEDDED,
    run(cluster) {
      const deliver = cluster.drop(writes({ key: "p~1" }));
      cluster.must(journaled(cluster));
      const release = cluster.hold(step("list"));
      reopen(cluster);
      deliver();
      return scanBefore(cluster, release);
    },
    withRule: ["p~1"],
    withoutRule: [],
  },

  "Q5-expired": {
    ...EMBEDDED,
    run(cluster) {
      cluster.drop(expirySweep);
      cluster.put("1", { ttlMs: 100 });
      cluster.world.runFor(200);
      return cluster.must({ op: "scan", prefix: KEY })["keys"];
    },
    withRule: [],
    withoutRule: [KEY],
  },

  Q6: {
    ...EMBEDDED,
    run(cluster) {
      cluster.put("old");
      cluster.drop(writes({ key: KEY }));
      cluster.must(journaled(cluster));
      return followed(cluster);
    },
    withRule: [],
    withoutRule: ["old"],
  },

  "Q6-expired": {
    ...EMBEDDED,
    run(cluster) {
      cluster.drop(expirySweep);
      cluster.put("old", { ttlMs: 100 });
      cluster.world.runFor(200);
      return followed(cluster);
    },
    withRule: [],
    withoutRule: ["old"],
  },

  "T15-cache": {
    ...EMBEDDED,
    readCache: true,
    run(cluster) {
      const first = cluster.put("1", { ifAbsent: true, ...IN_LINE });
      cluster.must(commitOf("2"));
      return replace(cluster, first);
    },
    withRule: "CONDITION_FAILED",
    withoutRule: "ok",
  },

  // A backup resumes after a crash that has kept a batch.
  "T15-cursor": {
    ...EMBEDDED,
    run(cluster) {
      const watchers = watch(cluster);
      cluster.world.runFor(2_000);
      cluster.node(A).stallDisk(15_000);
      cluster.send(commitOf("1"));
      cluster.world.runFor(3_000);
      cluster.node(A).failWrite();
      reopen(cluster);
      cluster.world.runFor(5_000);
      return judge(watchers, "1");
    },
    withRule: "up to date",
    withoutRule: "stale",
  },

  "T15-doubt": {
    ...EMBEDDED,
    run(cluster) {
      const { world } = cluster;
      const watchers = watch(cluster);
      world.runFor(world.timers.untilBeat(ALONE_BEAT_MS) + 2_100); // doubts are settled on the beat
      const release = cluster.hold(writes({ value: "old" }));
      cluster.ask({ op: "put", key: KEY, value: "old", timeoutMs: 50, ...IN_LINE });
      cluster.must(commitOf("new"));
      world.runFor(15_000); // for some seconds, the leader would not publish an older version
      release();
      world.runFor(2_000);
      return judge(watchers, "new");
    },
    withRule: "up to date",
    withoutRule: "stale",
  },

  "T15-sweep": {
    ...EMBEDDED,
    run(cluster) {
      cluster.world.runFor(5_000); // the sweep finds that nothing expires
      cluster.must(commitOf("1", [KEY], { ttlMs: 100 }));
      cluster.world.runFor(5_000);
      return cluster.stored(A)?.value;
    },
    withRule: null,
    withoutRule: "1",
  },

  // Two clients take a lock. The first one's write is still on its way to the node.
  C19: {
    ...EMBEDDED,
    run(cluster) {
      cluster.delay(200, writes({ value: "first" }));
      cluster.send({ op: "put", key: KEY, value: "first", ifAbsent: true, ...IN_LINE });
      cluster.world.runFor(50);
      return resultOf(cluster.ask({ op: "put", key: KEY, value: "second", ifAbsent: true }));
    },
    withRule: "CONDITION_FAILED",
    withoutRule: "ok",
  },

  // The read goes to the node in a line, and the put by a call.
  "C3-alone": {
    ...EMBEDDED,
    run(cluster) {
      cluster.put("before");
      cluster.delay(20, ({ message }) => "reads" in message);
      const read = cluster.send({ op: "get", key: KEY, consistency: "one" });
      cluster.put("after");
      return resultOf(read());
    },
    withRule: "before",
    withoutRule: "after",
  },

  "C19-lock": {
    ...EMBEDDED,
    run(cluster) {
      cluster.node(A).stallDisk(200);
      cluster.send({ op: "increment", key: KEY });
      return cluster.increment();
    },
    withRule: "2",
    withoutRule: "1",
  },

  "C19-durable": onStalledDisk({ op: "put", key: KEY, value: "1" }),

  // Another process takes a shared store over.
  "C19-retry": {
    ...EMBEDDED,
    run(cluster) {
      const request = { op: "increment", key: KEY, operation: "once" };
      const firstEpoch = cluster.world.coordinator?.epoch;
      cluster.must(request);
      reopen(cluster);
      return resultOf(cluster.ask({ ...request, firstEpoch }));
    },
    withRule: "1",
    withoutRule: "2",
  },

  "C19-recovered": {
    ...EMBEDDED,
    run(cluster) {
      const deliver = cluster.drop(writes({ key: KEY }));
      cluster.must(commitOf(LARGE));
      const release = cluster.hold(step("list"));
      reopen(cluster);
      deliver();
      const answer = cluster.send({ op: "put", key: KEY, value: "1", ifAbsent: true, timeoutMs: 30_000 });
      cluster.world.runFor(100);
      release();
      return resultOf(answer());
    },
    withRule: "CONDITION_FAILED",
    withoutRule: "ok",
  },

  // The holder of a lock commits after the lock has expired.
  "C19-expired": {
    ...EMBEDDED,
    run(cluster) {
      cluster.drop(expirySweep);
      const { version } = cluster.put("holder", { ttlMs: 100 });
      cluster.world.runFor(200);
      return resultOf(cluster.ask({ ...commitOf("1", ["other"]), checks: [{ key: KEY, version }] }));
    },
    withRule: "CONDITION_FAILED",
    withoutRule: "ok",
  },

  "C19-publish": {
    ...EMBEDDED,
    run(cluster) {
      const watchers = watch(cluster);
      cluster.world.runFor(2_000);
      cluster.put("1");
      cluster.world.runFor(2_000);
      return judge(watchers, "1");
    },
    withRule: "up to date",
    withoutRule: "stale",
  },
};
