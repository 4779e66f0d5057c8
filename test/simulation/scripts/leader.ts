// Scripted scenarios for the leader's read and write path (C), and for updates (U).
import { Process } from "../world/process.ts";
import { RpcConnection, type Message } from "../world/world.ts";
import {
  A,
  B,
  C,
  FIRST,
  KEY,
  resultOf,
  type Script,
  type ScriptedCluster,
  type Scripts,
  sentBy,
  step,
  writes,
} from "./script.ts";

/** C misses an acknowledged write, and responds before the other replicas. */
function makeFastestReplicaStale(cluster: ScriptedCluster): void {
  cluster.put("old");
  cluster.drop(writes({ to: [C] }));
  cluster.put("new");
  cluster.delay(60, sentBy(A, B));
}

/** The retry of a request that the current leader gets first. */
export function retryOf({ world }: ScriptedCluster, request: Message): Message {
  return { ...request, firstEpoch: world.leader?.core?.epoch };
}

/** Opens a client connection. @returns a function that sends a request and runs the clock */
function connect({ world }: ScriptedCluster, hello: Message): (message: Message) => void {
  const process = new Process("client", world.timers);
  process.start();
  const rpc = new RpcConnection(world.network, process, FIRST);
  const send = (message: Message): void => {
    rpc.ask(message, () => undefined);
    world.runFor(30);
  };
  send({ op: "hello", versions: [2, 2], ...hello });
  return send;
}

/** Another client overwrites a put. Then the next leader gets a retry of that put. */
const OVERWRITTEN_RETRY: Script = {
  run(cluster) {
    const put = { op: "put", key: KEY, value: "old", operation: "client:1" };
    const retry = retryOf(cluster, put);
    cluster.must(put);
    cluster.put("new");
    cluster.failOver();
    cluster.ask(retry);
    return cluster.get();
  },
  withRule: "new",
  withoutRule: "old",
};

export const LEADER_SCRIPTS: Scripts = {
  // A large value takes a second request, which follows the put.
  "C3-one": {
    run(cluster) {
      cluster.put("before".padEnd(200_000));
      cluster.delay(20, ({ message }) => "results" in message);
      const read = cluster.send({ op: "get", key: KEY, consistency: "one" });
      cluster.put("after");
      return String(read()["value"]).trim();
    },
    withRule: "before",
    withoutRule: "after",
  },

  "C3-order": {
    run(cluster) {
      cluster.put("old");
      cluster.delay(20, ({ message }) => "reads" in message);
      const read = cluster.send({ op: "get", key: KEY });
      cluster.put("new");
      return resultOf(read());
    },
    withRule: "old",
    withoutRule: "new",
  },

  // A put times out, and reaches all replicas between the read and the write of an increment.
  C5: {
    run(cluster) {
      cluster.put("0");
      cluster.delay(300, writes());
      cluster.ask({ op: "put", key: KEY, value: "10", timeoutMs: 100 });
      const incremented = cluster.send({ op: "increment", key: KEY });
      cluster.world.runUntil(() => [A, B, C].every((node) => cluster.stored(node)?.value === "10"));
      return resultOf(incremented());
    },
    withRule: "11",
    withoutRule: "1",
  },

  C6: {
    run(cluster) {
      makeFastestReplicaStale(cluster);
      return cluster.get();
    },
    withRule: "new",
    withoutRule: "old",
  },

  // Read repair gives the value a new version.
  "C7-origin": {
    run(cluster) {
      const end = cluster.drop(writes({ to: [C] }));
      const { version } = cluster.put("old");
      end();
      cluster.must({ op: "get", key: KEY, consistency: "all" });
      return resultOf(cluster.ask({ op: "put", key: KEY, value: "new", ifVersion: version }));
    },
    withRule: "ok",
    withoutRule: "CONDITION_FAILED",
  },

  "C7-refusal": {
    run(cluster) {
      makeFastestReplicaStale(cluster);
      return resultOf(cluster.ask({ op: "put", key: KEY, value: "newer", ifValue: "new" }));
    },
    withRule: "ok",
    withoutRule: "CONDITION_FAILED",
  },

  C8: OVERWRITTEN_RETRY,
  "C8-after": OVERWRITTEN_RETRY,

  // Only A has the last write of a dead leader. The next leader caches the value before it, and
  // then A returns.
  C9: {
    readCache: true,
    run(cluster) {
      const { world } = cluster;
      cluster.put("0");
      cluster.drop(writes({ from: FIRST, to: [B, C] }));
      cluster.ask({ op: "put", key: KEY, value: "10", timeoutMs: 50 });
      world.crashNode(A);
      cluster.failOver();
      cluster.ask({ op: "put", key: KEY, value: "refused", ifAbsent: true });
      world.startNode(A);
      world.runUntil(() => [B, C].every((node) => cluster.stored(node)?.value === "10"));
      world.runFor(20);
      return [cluster.get(), cluster.increment()];
    },
    withRule: ["10", "11"],
    withoutRule: ["10", "1"],
  },

  // Parts have about two keys, so C misses many of the keys that end a part.
  C13: {
    partKeys: 2,
    run(cluster) {
      const { world } = cluster;
      const keys = Array.from({ length: 60 }, (_, index) => `list~${index}`);
      const missed = keys.filter((_, index) => index % 2 === 0);
      for (const key of keys) if (!missed.includes(key)) cluster.put("1", { key });
      world.crashNode(C);
      for (const key of missed) cluster.put("1", { key });
      world.startNode(C);
      world.runFor(3_000);
      return missed.every((key) => cluster.stored(C, key) !== undefined) ? "repaired" : "keys missing";
    },
    withRule: "repaired",
    withoutRule: "keys missing",
  },

  // The client has no id, so C14 does not refuse its first attempt.
  "C8-late": {
    run(cluster) {
      const first = { op: "delete", key: KEY, ifValue: "new", operation: "a:1" };
      cluster.ask({ ...first, firstEpoch: 1 });
      cluster.put("new", { ifAbsent: true, operation: "b:1" });
      cluster.ask(first);
      return cluster.get();
    },
    withRule: "new",
    withoutRule: "NOT_FOUND",
  },

  C14: {
    run(cluster) {
      const release = cluster.hold(({ message }) => message["value"] === "old");
      connect(cluster, { clientId: "a" })({ op: "put", key: KEY, value: "old" });
      connect(cluster, { clientId: "a" })({ op: "put", key: KEY, value: "new" });
      release();
      return cluster.get();
    },
    withRule: "new",
    withoutRule: "old",
  },

  C15: {
    run(cluster) {
      const { timers } = cluster.world;
      const release = cluster.hold(({ message }) => message["value"] === "old");
      const send = connect(cluster, { sentAt: timers.now });
      send({ op: "put", key: KEY, value: "old", at: timers.now, timeoutMs: 500 });
      cluster.world.runFor(1_000);
      cluster.put("new");
      release();
      return cluster.get();
    },
    withRule: "new",
    withoutRule: "old",
  },

  // Only A has the first attempt, and A responds last.
  U1: {
    run(cluster) {
      const increment = { op: "increment", key: KEY, operation: "client:1" };
      const retry = retryOf(cluster, increment);
      cluster.drop(writes({ from: FIRST, to: [B, C] }));
      cluster.ask({ ...increment, timeoutMs: 50 });
      cluster.drop(step("digest")); // no anti-entropy
      cluster.failOver();
      cluster.world.runFor(500);
      cluster.delay(20, sentBy(A));
      return resultOf(cluster.ask(retry));
    },
    withRule: "1",
    withoutRule: "2",
  },

  // Two increments share a batch, whose write is lost. The first one takes the counter to its bound.
  U3: {
    run(cluster) {
      cluster.drop(writes({ value: "1" }));
      cluster.delay(20, writes({ value: "0" }));
      cluster.send({ op: "put", key: KEY, value: "0" });
      const increment = { op: "increment", key: KEY, max: "1", timeoutMs: 300 };
      cluster.send(increment);
      return cluster.ask(increment)["applied"] === false ? "bound reached" : "no verdict";
    },
    withRule: "no verdict",
    withoutRule: "bound reached",
  },
};
