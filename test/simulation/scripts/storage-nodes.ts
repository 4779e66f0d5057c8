// Scripted scenarios for the rules of storage nodes (N).
import type { Message } from "../world/network.ts";
import { A, B, C, FIRST, KEY, type ScriptedCluster, type Scripts, SECOND, sentBy, writes } from "./script.ts";

/** Delivers held messages. @returns the rule that a simulated disk then reports as violated */
function violationAfter({ world }: ScriptedCluster, release: () => void): string {
  try {
    release();
    world.runFor(50);
    return "none";
  } catch (error) {
    const rule = /\bN\d+(?=:)/.exec(String(error));
    if (!rule) throw error;
    return rule[0];
  }
}

/** Pauses the leader with a put of 10 in flight. @returns a function that resumes it */
function pauseDuringPut(cluster: ScriptedCluster): () => Message {
  const { world } = cluster;
  const response = cluster.send({ op: "put", key: KEY, value: "10", timeoutMs: 20_000 });
  const process = world.leader?.process;
  world.runFor(20);
  process?.pause();
  world.runUntil(() => world.leader?.process.name === SECOND);
  return () => {
    process?.resume();
    return response();
  };
}

export const STORAGE_NODE_SCRIPTS: Scripts = {
  // The old leader's write arrives after the new leader has incremented the value before it.
  "N2+N6-raise": {
    run(cluster) {
      cluster.startStandby();
      cluster.put("0");
      const release = cluster.hold(writes({ from: FIRST }));
      const resume = pauseDuringPut(cluster);
      const counter = cluster.increment();
      release();
      cluster.world.runFor(20);
      return { counter, put: resume()["status"] };
    },
    withRule: { counter: "1", put: "error" },
    withoutRule: { counter: "1", put: "ok" },
  },

  // C has the old leader's write, B misses it, and at A it waits for the disk. The new leader reads
  // from A and B.
  N3: {
    run(cluster) {
      const { world } = cluster;
      cluster.startStandby();
      cluster.put("0");
      cluster.drop(writes({ from: FIRST, to: [B] }));
      cluster.node(A).stallDisk(Infinity);
      const resume = pauseDuringPut(cluster);
      cluster.delay(300, ({ from, message }) => from === C && JSON.stringify(message).includes('"10"'));
      const incremented = cluster.send({ op: "increment", key: KEY });
      world.runFor(200);
      cluster.node(A).stallDisk(0);
      world.runFor(100);
      const counter = incremented()["value"];
      return { counter, put: resume()["status"] };
    },
    withRule: { counter: "11", put: "ok" },
    withoutRule: { counter: "1", put: "ok" },
  },

  N4: {
    run(cluster) {
      const release = cluster.hold(writes({ to: [C], value: "old" }));
      cluster.put("old");
      cluster.put("new");
      return violationAfter(cluster, release);
    },
    withRule: "none",
    withoutRule: "N4",
  },

  // A write arrives after the key was deleted and its tombstone was purged. The disk reports the
  // value that comes back (N9).
  N6: {
    collectAfterMs: 100,
    run(cluster) {
      const release = cluster.hold(writes({ to: [C], value: "old" }));
      cluster.put("old");
      cluster.must({ op: "delete", key: KEY, consistency: "all" });
      cluster.world.runUntil(() => cluster.stored(C) === undefined);
      return violationAfter(cluster, release);
    },
    withRule: "none",
    withoutRule: "N9",
  },

  // The key is deleted and purged while only one of two nodes has its slot.
  "N7+M3-extra": {
    members: 2,
    collectAfterMs: 100,
    run(cluster) {
      cluster.put("old");
      cluster.must({ op: "setreplica", rf: 1 });
      cluster.must({ op: "delete", key: KEY });
      cluster.world.runUntil(() => [A, B].every((node) => cluster.stored(node)?.value !== null));
      cluster.must({ op: "setreplica", rf: 2 });
      return cluster.get();
    },
    withRule: "NOT_FOUND",
    withoutRule: "old",
  },

  // C is down during a delete, and for longer than the grace period.
  "N9-all": {
    collectAfterMs: 100,
    run(cluster) {
      const { world } = cluster;
      cluster.put("old");
      world.crashNode(C);
      cluster.must({ op: "delete", key: KEY });
      world.runFor(11_000); // two attempts at a purge, which are 5 s apart
      world.startNode(C);
      world.runFor(3_000);
      return cluster.get();
    },
    withRule: "NOT_FOUND",
    withoutRule: "old",
  },

  // The leader resends the write after the failed sync, and the restarted node acknowledges it.
  N10: {
    members: 1,
    run(cluster) {
      const { world } = cluster;
      const node = cluster.node(A);
      node.stallDisk(Infinity);
      const response = cluster.send({ op: "put", key: KEY, value: "new" });
      world.runFor(20);
      node.failWrite();
      node.stallDisk(0);
      world.startNode(A);
      const put = response()["status"];
      node.losePower();
      world.startNode(A);
      cluster.failOver();
      return { put, get: cluster.get() };
    },
    withRule: { put: "ok", get: "new" },
    withoutRule: { put: "ok", get: "NOT_FOUND" },
  },

  N11: {
    run: (cluster) => readAfterRestore(cluster, () => cluster.world.startNode(A)),
    withRule: "no stale read",
    withoutRule: "stale read",
  },

  // An election comes before the first leader greets A.
  "N11-votes": {
    run: (cluster) =>
      readAfterRestore(cluster, () => {
        cluster.world.crashCoordinator(FIRST);
        cluster.world.startNode(A);
        cluster.delay(50, ({ to, message }) => to === A && "position" in message);
        cluster.failOver();
      }),
    withRule: "no stale read",
    withoutRule: "stale read",
  },

  // A is restored to the time when it was the only node, and answers a restarted coordinator first.
  "N11-only-voter": {
    members: 1,
    run(cluster) {
      const { world } = cluster;
      cluster.put("old");
      const backup = cluster.node(A).disk.copy();
      cluster.must({ op: "addnode", node: "B", address: B });
      cluster.must({ op: "addnode", node: "C", address: C });
      cluster.put("new");
      cluster.startStandby(); // unlike the leader, it has never voted
      world.runFor(3_000); // the voters store A's log position
      world.crashCoordinator(SECOND);
      world.crashCoordinator(FIRST);
      world.crashNode(A);
      cluster.node(A).disk = backup;
      world.startNode(A);
      cluster.delay(150, sentBy(B, C));
      world.startCoordinator(SECOND);
      world.runUntil(() => world.leader !== undefined);
      return cluster.get();
    },
    withRule: "new",
    withoutRule: "old",
  },
};

/** A is restored from a backup, B has missed the latest write, and C is slow. */
function readAfterRestore(cluster: ScriptedCluster, restart: () => void): string {
  const { world } = cluster;
  cluster.put("old");
  const backup = cluster.node(A).disk.copy();
  cluster.drop(writes({ to: [B], value: "new" }));
  cluster.put("new");
  world.runFor(3_000); // the voters store A's log position
  world.crashNode(A);
  cluster.node(A).disk = backup;
  cluster.delay(150, sentBy(C));
  restart();
  const values = new Set<unknown>();
  for (const until = world.timers.now + 1_000; world.timers.now < until;) values.add(cluster.get());
  return values.has("old") ? "stale read" : "no stale read";
}
