// Scripted scenarios for the rules with which the client library hides a failover.
import type { KvClient } from "../../../shared/client/client.ts";
import { constantId } from "../mutants/thresholds.ts";
import { sleep } from "../workloads/application.ts";
import { libraryClient } from "../workloads/library-client.ts";
import { Process } from "../world/process.ts";
import type { World } from "../world/world.ts";
import { outcomeOf, withClient } from "./client-library.ts";
import { A, B, C, FIRST, KEY, type ScriptedCluster, type Scripts, SECOND, writes } from "./script.ts";

export const APPLICATION = "application";

/** Starts a standby, and runs a connected client without a `timeoutMs`. */
export function withDefaults(cluster: ScriptedCluster, use: (kv: KvClient) => Promise<unknown>): Promise<unknown> {
  const { world } = cluster;
  cluster.startStandby();
  world.runFor(1_000);
  return withClient(cluster, async () => {
    await using kv = libraryClient(world, new Process(APPLICATION, world.timers));
    await kv.put(KEY, "old");
    return await use(kv);
  });
}

/** Makes the standby's takeover last at least this long, by cutting it off from the voters. */
export function delayTakeover({ world: { network, timers } }: ScriptedCluster, delayMs: number): void {
  for (const node of [A, B, C]) {
    network.block(SECOND, node);
    timers.after(delayMs, () => network.unblock(SECOND, node));
  }
}

/** The leader gets no answer from any node, but still answers its clients and its standby. */
export function secludeLeader({ network }: World): void {
  for (const node of [A, B, C]) network.block(node, FIRST);
}

/** @returns "ok", or after how many whole seconds the call has failed */
export function secondsToFail(call: Promise<unknown>): Promise<number | "ok"> {
  const calledAtMs = performance.now();
  return call.then(
    () => "ok",
    () => Math.round((performance.now() - calledAtMs) / 1_000),
  );
}

function outcome(call: Promise<unknown>): Promise<string> {
  return call.then(() => "ok", outcomeOf);
}

export const FAILOVER_SCRIPTS: Scripts = {
  C22: {
    run: (cluster) =>
      withDefaults(cluster, (kv) => {
        delayTakeover(cluster, 2_000);
        cluster.world.leader?.process.pause();
        return outcome(kv.put(KEY, "new"));
      }),
    withRule: "ok",
    withoutRule: "unknown",
  },

  // An idle client has missed a handover. The former leader answers its ping, and then hangs.
  "C8-deposed": {
    run: (cluster) =>
      withDefaults(cluster, async (kv) => {
        const { world } = cluster;
        await new Promise((resolve) => world.request({ op: "stepdown" }, resolve));
        await using other = libraryClient(world, new Process("other", world.timers));
        await other.put(KEY, "of another client");
        await sleep(2_000);
        cluster.drop(({ from, to, message }) => {
          return from === APPLICATION && to === FIRST && JSON.stringify(message).includes("mine");
        });
        return await outcome(kv.put(KEY, "mine"));
      }),
    withRule: "ok",
    withoutRule: "unknown",
  },

  "C22-cut-off": {
    run: (cluster) =>
      withDefaults(cluster, (kv) => {
        delayTakeover(cluster, 4_000);
        secludeLeader(cluster.world);
        return Promise.all([kv.put(KEY, "new"), kv.scanPage({ prefix: "orders~" })].map(outcome));
      }),
    withRule: ["ok", "ok"],
    withoutRule: ["ok", "failed"],
  },

  // Another client's put takes the leader's whole capacity.
  "C22-overloaded": {
    thresholds: { [constantId("shared/limits.ts", "IN_FLIGHT_MAX")]: 1 },
    run: (cluster) =>
      withDefaults(cluster, async (kv) => {
        cluster.drop(writes({ key: "other" }));
        cluster.send({ op: "put", key: "other", value: "slow", timeoutMs: 30_000 });
        await sleep(50);
        return (await secondsToFail(kv.put(KEY, "new"))) === 2 ? "gives up" : "retries";
      }),
    withRule: "gives up",
    withoutRule: "retries",
  },

  // Only the standby is alive.
  "C22-outage": {
    run: (cluster) =>
      withDefaults(cluster, async (kv) => {
        for (const node of [A, B, C]) cluster.node(node).crash();
        cluster.world.crashCoordinator(FIRST);
        return [await secondsToFail(kv.put(KEY, "new")), await secondsToFail(kv.put(KEY, "newer"))];
      }),
    withRule: [10, 2],
    withoutRule: [10, 10],
  },

  // A put is stuck on its way to the new leader. Its caller gives up, and waits as the manual says.
  "C22-late": {
    run: (cluster) =>
      withDefaults(cluster, async (kv) => {
        const givingUp = new AbortController();
        const deliver = cluster.hold(({ from, to, message }) => {
          const isPut = from === APPLICATION && to === SECOND && JSON.stringify(message).includes("late");
          if (isPut) queueMicrotask(() => givingUp.abort());
          return isPut;
        });
        cluster.world.crashCoordinator(FIRST);
        await outcome(kv.put(KEY, "late", { signal: givingUp.signal }));
        await sleep(2_200);
        deliver();
        await sleep(100);
        return (await kv.get(KEY))?.text();
      }),
    withRule: "old",
    withoutRule: "late",
  },

  // The leader dies before it reads two commits that share a counter.
  C23: {
    run: (cluster) =>
      withDefaults(cluster, async (kv) => {
        cluster.drop(({ from, to }) => from === APPLICATION && to === FIRST);
        const order = (id: string): Promise<void> =>
          kv.transaction((tx) => {
            tx.put(id, "paid");
            tx.increment("orders");
          });
        const outcomes = [order("first"), order("second")].map(outcome);
        await sleep(50);
        cluster.world.crashCoordinator(FIRST);
        return await Promise.all(outcomes);
      }),
    withRule: ["ok", "ok"],
    withoutRule: ["unknown", "ok"],
  },

  // A put waits behind a bulk read of its key.
  "C23-follows": {
    run: (cluster) =>
      withDefaults(cluster, async (kv) => {
        await Promise.all([kv.getMany([KEY]), kv.put(KEY, "earlier"), kv.transaction((tx) => tx.put(KEY, "later"))]);
        return (await kv.get(KEY))?.text();
      }),
    withRule: "later",
    withoutRule: "earlier",
  },

  // The leader dies before its answer to a get arrives. A put of that key follows the get.
  C24: {
    run: (cluster) =>
      withDefaults(cluster, async (kv) => {
        cluster.drop(({ from, to }) => from === FIRST && to === APPLICATION);
        const results = [kv.get(KEY).then((entry) => entry?.text(), outcomeOf), outcome(kv.put(KEY, "new"))];
        await sleep(50);
        cluster.world.crashCoordinator(FIRST);
        return await Promise.all(results);
      }),
    withRule: ["old", "ok"],
    withoutRule: ["unknown", "ok"],
  },

  // A put at level `all` is refused while C is down, and the append behind it is applied. Both
  // answers are lost.
  C25: {
    run: (cluster) =>
      withDefaults(cluster, async (kv) => {
        cluster.node(C).crash();
        await sleep(2_000);
        await kv.put(KEY, "old");
        const deliverAgain = cluster.drop(({ from, to }) => from === FIRST && to === APPLICATION);
        const ended = Promise.allSettled([kv.put(KEY, "new", { consistency: "all" }), kv.append(KEY, "er")]);
        await sleep(50);
        cluster.node(C).start();
        await sleep(1_500);
        for (const connection of cluster.world.network.connectionsOf(APPLICATION)) connection.break();
        deliverAgain();
        await ended;
        return (await kv.get(KEY))?.text();
      }),
    withRule: "older",
    withoutRule: "new",
  },
};
