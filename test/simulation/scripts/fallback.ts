// Scripted scenarios for the early drop of one of two copies (M11).
import { constantId } from "../mutants/thresholds.ts";
import type { Passing } from "../world/network.ts";
import { A, B, C, FIRST, KEY, resultOf, type ScriptedCluster, type Scripts, step, writes } from "./script.ts";

/** The put of "unconfirmed" reaches only B, and stays in doubt. */
export function writeOnlyToB(cluster: ScriptedCluster): void {
  cluster.put("confirmed");
  cluster.drop(writes({ to: [A], value: "unconfirmed" }));
  cluster.ask({ op: "put", key: KEY, value: "unconfirmed", timeoutMs: 100 });
}

export function stateOfA({ world }: ScriptedCluster): string | undefined {
  return world.leader?.core?.state?.members.find(({ id }) => id === "A")?.state;
}

export const ONE_SLOT_A_BATCH = { [constantId("coordinator/core/rebalance/change.ts", "NONEMPTY_SLOTS_MAX")]: 1 };

/** A restarts during its early drop, which is cancelled. @returns a key that still has A */
export function interruptDrop(cluster: ScriptedCluster): string {
  const { world } = cluster;
  const state = () => world.leader!.core!.state!;
  for (const slot of state().slots.keys()) cluster.must({ op: "put", key: cluster.keyIn(slot), value: "old" });
  const endDelay = cluster.delay(300, step("seal"));
  world.crashNode(A);
  cluster.send({ op: "get", key: KEY });
  world.runUntil(() => stateOfA(cluster) === "away");
  world.startNode(A);
  world.runUntil(() => state().operations.length === 0);
  endDelay();
  return cluster.keyIn(state().slots.findIndex(({ members }) => members.length === 2));
}

/** The addition of C waits for good, so the leader retries its operations only every two seconds. */
function slowDownRetries(cluster: ScriptedCluster): void {
  const { world } = cluster;
  cluster.send({ op: "addnode", node: "C", address: C });
  world.runUntil(() => world.leader!.core!.state!.members.length === 3);
  world.crashNode(C);
  world.runFor(20_000);
}

/** Breaks only the link between the leader and A. @returns a key with a copy on A */
function cutAFromLeader(cluster: ScriptedCluster): string {
  const key = cluster.keyOn("A");
  cluster.put("old", { key });
  cluster.world.network.block(A, FIRST);
  cluster.world.network.block(FIRST, A);
  return key;
}

function putAtAll(cluster: ScriptedCluster, value: string): unknown {
  return resultOf(cluster.ask({ op: "put", key: KEY, value, consistency: "all" }));
}

export const FALLBACK_SCRIPTS: Scripts = {
  // Once B has answered with its unconfirmed write, A must never answer with the value before.
  M11: {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      writeOnlyToB(cluster);
      world.crashNode(A);
      const fromB = cluster.get();
      world.crashNode(B);
      world.startNode(A);
      world.runFor(1_500);
      return [fromB, cluster.get()];
    },
    withRule: ["unconfirmed", "NO_QUORUM"],
    withoutRule: ["unconfirmed", "confirmed"],
  },

  // A second after a transaction, the leader itself empties its journal.
  "M11-idle": {
    members: 2,
    run(cluster) {
      cluster.must({ op: "atomic", changes: [{ op: "put", key: KEY, value: "new" }] });
      cluster.world.runFor(500);
      cluster.world.crashNode(A);
      cluster.world.runFor(5_000);
      return stateOfA(cluster);
    },
    withRule: "up",
    withoutRule: "away",
  },

  "M11-absent": {
    members: 2,
    thresholds: ONE_SLOT_A_BATCH,
    run(cluster) {
      const key = interruptDrop(cluster);
      cluster.world.crashNode(A);
      return cluster.get(key);
    },
    withRule: "old",
    withoutRule: "NO_QUORUM",
  },

  // When the leader has measured A, it is still busy with the request for its return.
  "M11-again": {
    members: 2,
    thresholds: ONE_SLOT_A_BATCH,
    run(cluster) {
      const key = interruptDrop(cluster);
      const proposesReturn = ({ message }: Passing): boolean => String(message["state"]).includes('"as":"up"');
      const endDelay = cluster.delay(500, proposesReturn);
      cluster.runUntilSent(proposesReturn);
      cluster.world.crashNode(A);
      cluster.world.timers.after(100, endDelay);
      return cluster.get(key);
    },
    withRule: "old",
    withoutRule: "NO_QUORUM",
  },

  // The drop begins while A answers again, so it pauses. Then A ends for good.
  "M11-paused": {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      cluster.put("old", { key: cluster.keyBeside(KEY) });
      slowDownRetries(cluster);
      const proposesDrop = ({ message }: Passing): boolean => String(message["state"]).includes('"as":"away"');
      const endDelay = cluster.delay(400, proposesDrop);
      world.crashNode(A);
      cluster.send({ op: "get", key: KEY });
      cluster.runUntilSent(proposesDrop);
      world.startNode(A);
      world.runUntil(() => world.leader!.core!.state!.operations.length === 2);
      endDelay();
      world.runFor(50);
      world.crashNode(A);
      return resultOf(cluster.ask({ op: "get", key: cluster.keyBeside(KEY), timeoutMs: 1_000 }));
    },
    withRule: "old",
    withoutRule: "NO_QUORUM",
  },

  "M11-growing": {
    members: 2,
    run(cluster) {
      cluster.put("old");
      cluster.world.crashNode(A);
      cluster.send({ op: "addnode", node: "C", address: C });
      cluster.world.runFor(500);
      return cluster.get();
    },
    withRule: "old",
    withoutRule: "NO_QUORUM",
  },

  "M11-first": {
    members: 2,
    run(cluster) {
      cluster.world.crashNode(A);
      cluster.send({ op: "addnode", node: "C", address: C });
      cluster.world.runUntil(() => stateOfA(cluster) !== "up");
      return stateOfA(cluster);
    },
    withRule: "away",
    withoutRule: "replaced",
  },

  "M11-suspect": {
    members: 2,
    run(cluster) {
      const key = cutAFromLeader(cluster);
      cluster.world.runFor(12_000);
      return cluster.get(key);
    },
    withRule: "old",
    withoutRule: "NO_QUORUM",
  },

  "M11-replaced": {
    copies: 2,
    replaceAfterMs: 20_000,
    run(cluster) {
      cutAFromLeader(cluster);
      cluster.world.runFor(30_000);
      return stateOfA(cluster);
    },
    withRule: "replaced",
    withoutRule: "away",
  },

  "C4-dropped": {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      cluster.put("old", { consistency: "all" });
      world.crashNode(A);
      cluster.put("on one disk");
      const updates = [
        { op: "put", value: "new" },
        { op: "put", value: "new", ifValue: "on one disk" },
        { op: "append", value: "er" },
        { op: "increment", key: "counter" },
        { op: "expire", ttlMs: 60_000 },
        { op: "delete" },
      ];
      const ends = updates.map((update) => cluster.ask({ key: KEY, consistency: "all", ...update })["code"] ?? "ok");
      const read = resultOf(cluster.ask({ op: "get", key: KEY, consistency: "all" }));
      world.startNode(A);
      world.runFor(5_000);
      return [new Set(ends), read, putAtAll(cluster, "on two disks")];
    },
    withRule: [new Set(["NO_QUORUM"]), "on one disk", "ok"],
    withoutRule: [new Set(["ok", "CONDITION_FAILED"]), "NOT_FOUND", "ok"],
  },

  "C4-refill": {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      world.crashNode(A);
      cluster.put("on one disk");
      cluster.drop(step("incoming"));
      world.startNode(A);
      world.runUntil(() => stateOfA(cluster) === "up");
      return putAtAll(cluster, "new");
    },
    withRule: "NO_QUORUM",
    withoutRule: "ok",
  },

  // The slots have two copies, and wait for their third one.
  "C4-growing": {
    members: 2,
    run(cluster) {
      cluster.drop(step("incoming"));
      cluster.send({ op: "addnode", node: "C", address: C });
      cluster.runUntilSent(step("incoming"));
      return putAtAll(cluster, "new");
    },
    withRule: "ok",
    withoutRule: "NO_QUORUM",
  },

  // A only restarts. Its drop would let the put fail.
  "M11-all": {
    members: 2,
    run(cluster) {
      cluster.world.crashNode(A);
      putAtAll(cluster, "new");
      return stateOfA(cluster);
    },
    withRule: "up",
    withoutRule: "away",
  },

  // B's disk is lost before A has been refilled.
  "M6-early": {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      cluster.put("before");
      world.crashNode(A);
      cluster.put("after");
      const endDrop = cluster.drop(step("incoming"));
      world.startNode(A);
      world.runFor(900);
      world.crashNode(B);
      world.lost.add(B);
      endDrop();
      world.runFor(10_000);
      const whileWaiting = cluster.get();
      cluster.must({ op: "removenode", node: "B", force: true });
      world.runUntil(() => world.leader !== undefined);
      return [whileWaiting, cluster.get()];
    },
    withRule: ["NO_QUORUM", "before"],
    withoutRule: ["NO_QUORUM", "NOT_FOUND"],
  },
};
