// Scripted scenarios for moving slots (M), and for clients that read from the nodes meanwhile (Q2).
// Most have one copy of each slot.
import { type BeginReading, QuorumReader } from "../workloads/quorum-readers.ts";
import type { Passing } from "../world/network.ts";
import { Process } from "../world/process.ts";
import { RpcConnection } from "../world/world.ts";
import {
  A,
  B,
  C,
  FIRST,
  KEY,
  resultOf,
  type ScriptedCluster,
  type Scripts,
  SECOND,
  sentBy,
  step,
  writes,
} from "./script.ts";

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

const IS_ABSENT = { op: "atomic", checks: [{ key: KEY, version: null }] };

/** Ann's put reaches only C. The next leader has found the key absent at A and B. */
function hideWriteAtC(cluster: ScriptedCluster): void {
  const { world } = cluster;
  cluster.must({ op: "atomic", changes: [{ op: "put", key: "other", value: "1" }] });
  world.runFor(3_000);
  cluster.drop(writes({ from: FIRST, to: [A, B], key: KEY }));
  cluster.send({ op: "put", key: KEY, value: "ann", ifAbsent: true });
  world.runUntil(() => cluster.stored(C) !== undefined);
  const endDrop = cluster.drop(step("digest")); // anti-entropy has not come to this slot yet
  cluster.failOver();
  world.runFor(300);
  const endDelay = cluster.delay(20, sentBy(C));
  cluster.must(IS_ABSENT);
  endDelay();
  endDrop();
}

export const MOVE_SCRIPTS: Scripts = {
  // While the slot is held for a slow write, Ann reads, and Bob's check passes by the cache.
  "M3-locked": {
    readCache: true,
    run(cluster) {
      const { world } = cluster;
      hideWriteAtC(cluster);
      const process = new Process("ann", world.timers);
      process.start();
      const ann = new RpcConnection(world.network, process, SECOND);
      const neighbour = cluster.keyIn(cluster.slotOf(KEY));
      const release = cluster.hold(writes({ key: neighbour }));
      cluster.send({ op: "put", key: neighbour, value: "1" });
      const moved = cluster.send({ op: "setreplica", rf: 2 });
      world.runFor(60);
      let read: unknown;
      ann.ask({ op: "get", key: KEY }, (answer) => (read = resultOf(answer)));
      world.runFor(5);
      const bob = cluster.send({ ...IS_ABSENT, changes: [{ op: "put", key: KEY, value: "bob" }] });
      world.runFor(5);
      release();
      world.runFor(1_000);
      return { haveBothWon: read === "ann" && resultOf(bob()) === "ok", move: resultOf(moved()) };
    },
    withRule: { haveBothWon: false, move: "ok" },
    withoutRule: { haveBothWon: true, move: "ok" },
  },

  // The key is always locked, and no read or repair of it reaches C.
  "M3-starved": {
    slots: 1,
    run(cluster) {
      const { world } = cluster;
      hideWriteAtC(cluster);
      cluster.delay(5_000, ({ to, message }) => to === C && "reads" in message);
      const check = (): void => world.request(IS_ABSENT, check, SECOND);
      for (let clients = 0; clients < 4; clients++) check();
      cluster.send({ op: "setreplica", rf: 2 });
      world.runFor(600);
      return world.leader?.core?.state?.slots[0]?.members.length;
    },
    withRule: 2,
    withoutRule: 3,
  },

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
