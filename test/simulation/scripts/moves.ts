// Scripted scenarios for moving slots (M), and for clients that read from the nodes meanwhile (Q2).
// Most have one copy of each slot.
import { type BeginReading, QuorumReader } from "../workloads/quorum-readers.ts";
import type { Passing } from "../world/network.ts";
import { B, C, FIRST, type ScriptedCluster, type Scripts, sentBy, step, writes } from "./script.ts";

/** Adds B, and writes "old" to a key that stays on A. @returns the key */
function putOnA(cluster: ScriptedCluster): string {
  cluster.must({ op: "addnode", node: "B", address: B });
  const key = cluster.keyOn("A");
  cluster.put("old", { key });
  return key;
}

/**
 * Starts a client that fetches the placement, and then reaches only the nodes. A will miss the
 * request to drop its slots.
 * @returns a function that writes "new", and returns the values that the client reads afterwards
 */
function startIsolatedReader(cluster: ScriptedCluster, key: string): () => unknown[] {
  const { world } = cluster;
  const values = new Set<unknown>();
  const begin: BeginReading = () => (found) => void values.add(found.value);
  new QuorumReader(world, 1, { keys: [key], begin }).start();
  world.runFor(100);
  world.network.block("quorum reader 1", FIRST);
  cluster.drop(step("drop"));
  return () => {
    cluster.put("new", { key });
    values.clear();
    world.runFor(300);
    return [...values];
  };
}

const REMOVE_A = { op: "removenode", node: "A" };

/** Matches a proposal of a cluster state, such as the commit of a move (M4). */
const isAccept = ({ message }: Passing): boolean => message["op"] === "accept";

export const MOVE_SCRIPTS: Scripts = {
  // B has missed more keys than may be in doubt, and is removed.
  "M3-limit": {
    slots: 1,
    thresholds: { "shared/limits.ts IN_DOUBT_MAX": 4 },
    run(cluster) {
      const { world } = cluster;
      cluster.drop(writes({ to: [B] }));
      for (let index = 0; index < 10; index++) cluster.put("1", { key: `key ${index}` });
      cluster.send({ op: "removenode", node: "B" });
      world.runFor(1_000);
      return { isRemoved: world.leader?.core?.state?.members.length === 2, hasNewEpoch: world.epochs.size > 1 };
    },
    withRule: { isRemoved: true, hasNewEpoch: false },
    withoutRule: { isRemoved: false, hasNewEpoch: true },
  },

  // B dies when it has all slots of A, so A cannot give up its vote. Then C is added.
  "M7-voters": {
    members: 2,
    copies: 1,
    run(cluster) {
      const { world } = cluster;
      cluster.send(REMOVE_A);
      cluster.drop(step("install"));
      cluster.runUntilSent(step("install"));
      world.crashNode(B);
      world.runFor(5_000);
      cluster.send({ op: "addnode", node: "C", address: C });
      world.runFor(5_000);
      return world.leader?.core?.state?.members.some(({ id }) => id === "C") ? "begins" : "queued";
    },
    withRule: "begins",
    withoutRule: "queued",
  },

  // A put arrives between the reconciliation and the commit, and its copy for B is lost.
  M2: {
    members: 1,
    copies: 1,
    run(cluster) {
      const key = putOnA(cluster);
      const moved = cluster.send(REMOVE_A);
      cluster.delay(100, isAccept);
      cluster.drop(step("copy"));
      cluster.runUntilSent(step("seal"));
      cluster.runUntilSent(isAccept);
      cluster.put("new", { key });
      moved();
      return cluster.get(key);
    },
    withRule: "new",
    withoutRule: "old",
  },

  // A put arrives after B has fetched the slot, and its copy for B is lost.
  M3: {
    members: 1,
    copies: 1,
    run(cluster) {
      const key = putOnA(cluster);
      const moved = cluster.send(REMOVE_A);
      cluster.delay(50, sentBy(B));
      cluster.world.runUntil(() => cluster.stored(B, key) !== undefined);
      const end = cluster.drop(step("copy"));
      cluster.put("new", { key });
      end();
      moved();
      return cluster.get(key);
    },
    withRule: "new",
    withoutRule: "old",
  },

  // The client fetches the placement between the seal and the commit.
  Q2: {
    members: 1,
    copies: 1,
    run(cluster) {
      const key = putOnA(cluster);
      const moved = cluster.send(REMOVE_A);
      cluster.delay(300, isAccept);
      cluster.runUntilSent(step("seal"));
      cluster.runUntilSent(isAccept);
      const readsAfterPut = startIsolatedReader(cluster, key);
      moved();
      return readsAfterPut();
    },
    withRule: [],
    withoutRule: ["old"],
  },

  // The client fetches the placement before the move.
  "Q2-stamp": {
    members: 1,
    copies: 1,
    run(cluster) {
      const readsAfterPut = startIsolatedReader(cluster, putOnA(cluster));
      cluster.must(REMOVE_A);
      return readsAfterPut();
    },
    withRule: [],
    withoutRule: ["old"],
  },
};
