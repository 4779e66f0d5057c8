// Scripted scenarios for retries, and for writes with an unknown outcome.
import { sleep } from "../workloads/application.ts";
import type { Message } from "../world/network.ts";
import { Process } from "../world/process.ts";
import { RpcConnection } from "../world/world.ts";
import { CLIENT, withClient } from "./client-library.ts";
import { C, FIRST, KEY, resultOf, type ScriptedCluster, type Scripts, SECOND, writes } from "./script.ts";

/** @returns the fields that the retry of a request has, if that is sent now */
export function retryFields(cluster: ScriptedCluster): { readonly firstEpoch: number; readonly firstAfter: string } {
  const firstAfter = String(cluster.must({ op: "ping" })["latest"]);
  return { firstEpoch: Number.parseInt(firstAfter), firstAfter };
}

/** @returns a function that sends a request on a new connection, and waits for the response */
function connectTo({ world }: ScriptedCluster, address: string): (request: Message) => Message {
  const process = new Process(CLIENT, world.timers);
  process.start();
  const rpc = new RpcConnection(world.network, process, address);
  return (request) => {
    const answers: Message[] = [];
    rpc.ask(request, (answer) => answers.push(answer));
    world.runUntil(() => answers.length > 0);
    return answers[0]!;
  };
}

export const RETRY_SCRIPTS: Scripts = {
  // With an etcd, an old leader can still write while the first attempts are on their way to its
  // successor.
  "C8-older": {
    run(cluster) {
      const increment = { op: "increment", key: KEY };
      const attempts = [
        { ...increment, operation: "client:1" },
        { op: "atomic", changes: [increment], operation: "client:2" },
      ];
      const retries = attempts.map((attempt) => cluster.ask({ ...attempt, firstEpoch: 2 })["code"]);
      cluster.failOver();
      for (const attempt of attempts) cluster.must(attempt);
      return [...retries, cluster.get()];
    },
    withRule: ["TIMEOUT", "TIMEOUT", "2"],
    withoutRule: [undefined, undefined, "4"],
  },

  // A put at level `all` has reached A and B when the leader dies. C is slow to get repairs.
  "C4-retry": {
    run(cluster) {
      const first = { op: "put", key: KEY, value: "new", consistency: "all", operation: "a:1" };
      const retry = { ...first, ...retryFields(cluster) };
      cluster.drop(writes({ from: FIRST, to: [C] }));
      cluster.ask({ ...first, timeoutMs: 50 });
      cluster.delay(300, ({ from, to, message }) => from === SECOND && to === C && message["op"] === "batch");
      cluster.failOver();
      cluster.must(retry);
      return cluster.stored(C)?.value ?? "absent";
    },
    withRule: "new",
    withoutRule: "absent",
  },

  // The answer of a delete is lost, and another client writes the key before the retry.
  "C8-previous": {
    run(cluster) {
      cluster.put("long".repeat(20));
      cluster.failOver();
      const first = { op: "delete", key: KEY, previous: true, operation: "a:1" };
      const retry = { ...first, ...retryFields(cluster) };
      cluster.must(first);
      cluster.put("other");
      return [resultOf(cluster.ask(retry)), cluster.get()];
    },
    withRule: ["TIMEOUT", "other"],
    withoutRule: ["ok", "NOT_FOUND"],
  },

  // The same for a shell that has connected to the leader while that was a standby.
  // Each "ok" is one application of the delete.
  "C8-standby": {
    run(cluster) {
      cluster.startStandby();
      const ask = connectTo(cluster, SECOND);
      const firstEpoch = ask({ op: "hello", versions: [2, 2] })["epoch"];
      cluster.world.crashCoordinator(FIRST);
      cluster.world.runUntil(() => cluster.world.leader !== undefined);
      const first = { op: "delete", key: KEY, previous: true, operation: "a:1" };
      cluster.put("long".repeat(20), { ifAbsent: true });
      const lost = resultOf(ask(first));
      cluster.put("other");
      return [lost, resultOf(cluster.ask({ ...first, firstEpoch }))];
    },
    withRule: ["NOT_LEADER", "ok"],
    withoutRule: ["ok", "ok"],
  },

  // The same for a shell that has connected to a candidate, which names no epoch. It takes one from
  // the answer to an increment that changes nothing.
  "C8-candidate": {
    run(cluster) {
      const { world } = cluster;
      cluster.put("long".repeat(20));
      cluster.put("5", { key: "counter" });
      world.crashCoordinator(FIRST);
      const deliverAgain = cluster.drop(({ from, to }) => from === SECOND && to !== CLIENT);
      world.startCoordinator(SECOND);
      const ask = connectTo(cluster, SECOND);
      ask({ op: "hello", versions: [2, 2] });
      deliverAgain();
      world.runUntil(() => world.leader !== undefined);
      const { version, code } = ask({ op: "increment", key: "counter", max: "5" });
      if (typeof version !== "string") return code;
      const first = { op: "delete", key: KEY, previous: true, operation: "a:1" };
      ask(first);
      cluster.put("other");
      cluster.ask({ ...first, firstEpoch: Number.parseInt(version), firstAfter: version });
      return cluster.get();
    },
    withRule: "NOT_LEADER",
    withoutRule: "NOT_FOUND",
  },

  // The same for a client that has connected before the cluster was created.
  "C8-zero": {
    run(cluster) {
      cluster.put("long".repeat(20), { ifAbsent: true });
      const first = { op: "delete", key: KEY, previous: true, operation: "a:1" };
      cluster.must(first);
      cluster.put("other");
      return [resultOf(cluster.ask({ ...first, firstEpoch: 0, firstAfter: "0.0" })), cluster.get()];
    },
    withRule: ["TIMEOUT", "other"],
    withoutRule: ["ok", "NOT_FOUND"],
  },

  // The delete finds nothing, the put behind it is applied, and both answers are lost.
  "C8-refused": {
    run(cluster) {
      return withClient(cluster, async (kv) => {
        const deliverAgain = cluster.drop(({ from, to }) => from === FIRST && to === CLIENT);
        const ended = Promise.allSettled([kv.delete("k"), kv.put("k", "new", { ifAbsent: true })]);
        await sleep(50);
        for (const connection of cluster.world.network.connectionsOf(CLIENT)) connection.break();
        deliverAgain();
        await ended;
        return (await kv.get("k"))?.text() ?? "absent";
      });
    },
    withRule: "new",
    withoutRule: "absent",
  },

  // A put at level `all` is refused while C is down. The transaction behind it finds the key absent,
  // and commits. Both answers are lost.
  "C3-checked": {
    run(cluster) {
      cluster.node(C).crash();
      cluster.world.runFor(2_000);
      return withClient(cluster, async (kv) => {
        const deliverAgain = cluster.drop(({ from, to }) => from === FIRST && to === CLIENT);
        const ended = Promise.allSettled([
          kv.put("k", "new", { consistency: "all" }),
          kv.atomic().check("k", null).put("other", "new").commit(),
        ]);
        await sleep(50);
        cluster.node(C).start();
        await sleep(1_500);
        for (const connection of cluster.world.network.connectionsOf(CLIENT)) connection.break();
        deliverAgain();
        return (await ended).map(({ status }) => status);
      });
    },
    withRule: ["rejected", "fulfilled"],
    withoutRule: ["fulfilled", "fulfilled"],
  },

  // A commit and a put are lost with their leader. The next one refuses the commit as OVERLOADED,
  // before the sequencer sees it, and applies the put. These answers are lost, too.
  "C8-once": {
    run(cluster) {
      cluster.put("old");
      const retry = retryFields(cluster);
      const commit = { op: "atomic", changes: [{ op: "delete", key: KEY }], operation: "a:1", ...retry };
      cluster.failOver();
      cluster.must({ op: "ping", sentAt: 10_000 });
      const refused = resultOf(cluster.ask({ ...commit, sentAt: 0 }));
      cluster.put("new", { operation: "a:2", ...retry });
      return [refused, resultOf(cluster.ask(commit)), cluster.get()];
    },
    withRule: ["OVERLOADED", "TIMEOUT", "new"],
    withoutRule: ["OVERLOADED", "ok", "NOT_FOUND"],
  },
};
