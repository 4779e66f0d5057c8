// Scripted scenarios for pub/sub (P). Most observe which rule the checker finds violated.
import { setImmediate as nextIteration } from "node:timers/promises";
import { VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import { LOST_WITHIN_MS, type PubSubHistory, violationOfPubSub } from "../checkers/pubsub.ts";
import { sleep } from "../workloads/application.ts";
import { PubSubPort } from "../workloads/pubsub-port.ts";
import { installVirtualTime, replace } from "../world/virtual-time.ts";
import type { Message, World } from "../world/world.ts";
import { A, B, C, FIRST, resultOf, type Script, type ScriptedCluster, type Scripts, SECOND } from "./script.ts";

export const [NEAR, FAR] = ["near port", "far port"] as const;
const CHANNEL = "news";

/** Runs two ports on the virtual clock. @returns the rule that is violated afterwards, or "none" */
export async function withPorts(
  { world }: ScriptedCluster,
  use: (near: PubSubPort, far: PubSubPort) => Promise<unknown>,
): Promise<string> {
  const restore = installVirtualTime(world.timers, world.stream("Math.random"));
  const history: PubSubHistory = { published: [], subscribed: [] };
  const useAndJudge = async (): Promise<string> => {
    await use(new PubSubPort(world, history, NEAR), new PubSubPort(world, history, FAR));
    await sleep(LOST_WITHIN_MS + 100);
    return violationOfPubSub(history, world.timers.now)?.split(":")[0] ?? "none";
  };
  try {
    let isOver = false;
    const result = useAndJudge().finally(() => (isOver = true));
    await Promise.all([result, world.runAsyncUntil(() => isOver, 120_000)]);
    return await result;
  } finally {
    await nextIteration();
    restore();
  }
}

/** Only the near port still reaches the first leader. The others see their connections close. */
export function cutOffLeader({ network }: World): void {
  for (const other of [A, B, C, SECOND, FAR]) {
    network.block(FIRST, other);
    network.block(other, FIRST);
  }
  for (const connection of network.connectionsOf(FIRST))
    if (connection.client.process.name !== NEAR) connection.break();
}

/** A port publishes at a deposed leader, as soon as its successor has confirmed a subscription. */
const PUBLISH_AT_DEPOSED: Script = {
  run(cluster) {
    const { world } = cluster;
    cluster.startStandby();
    // The far port finds the successor without waiting for the first leader.
    world.network.intercept = ({ from, to }) => (from === FAR && to === FIRST ? "lost" : undefined);
    return withPorts(cluster, async (near, far) => {
      await near.publish(CHANNEL);
      await sleep(world.timers.untilBeat(200) + 20); // the lease has just been renewed
      cutOffLeader(world);
      while (world.leader?.process.name !== SECOND) await sleep(1);
      await far.subscribe(CHANNEL);
      await sleep(1);
      await near.publish(CHANNEL);
      await sleep(1);
      await far.publish(CHANNEL);
    });
  },
  withRule: "none",
  withoutRule: "P3",
};

/** A subscriber sits on the old leader while the new one acknowledges a message. */
function subscriberLeftBehind(fault: (world: World) => void): Script {
  return {
    run(cluster) {
      cluster.startStandby();
      return withPorts(cluster, async (near, far) => {
        await near.subscribe(CHANNEL);
        fault(cluster.world);
        await sleep(1);
        await far.publish(CHANNEL);
      });
    },
    withRule: "none",
    withoutRule: "P4",
  };
}

export const PUBSUB_SCRIPTS: Scripts = {
  P1: PUBLISH_AT_DEPOSED,
  "P1-timeout": { ...PUBLISH_AT_DEPOSED, electionTimeoutMs: 10_000 },
  P2: PUBLISH_AT_DEPOSED,

  // The leader's machine sleeps, so its monotonic clock does not see the lease run out.
  "P1-sleep": {
    run(cluster) {
      const { world } = cluster;
      const { process } = world.leader as NonNullable<World["leader"]>;
      cluster.startStandby();
      world.request({ op: "listen", port: "port" }, () => {}, FIRST);
      world.runFor(100);
      process.pause();
      for (const other of [A, B, C, SECOND]) world.network.block(other, FIRST);
      world.runFor(8_000);
      process.wakeUp(8_000);
      return resultOf(world.ask({ op: "publish", messages: [[CHANNEL, ""]] }, 60_000, FIRST));
    },
    withRule: "NO_LEADER",
    withoutRule: "ok",
  },

  // A message is published while the subscriber's port has no connection.
  P3: {
    run: (cluster) =>
      withPorts(cluster, async (near, far) => {
        await near.subscribe(CHANNEL);
        for (const connection of cluster.world.network.connectionsOf(NEAR)) connection.break();
        await sleep(50);
        await far.publish(CHANNEL);
        await near.subscribe(CHANNEL);
        await far.publish(CHANNEL);
      }),
    withRule: "none",
    withoutRule: "P3",
  },

  // A burst overwhelms the link to one port, which then catches up.
  "P3-slow": {
    run(cluster) {
      cluster.world.network.bytesPerMs = (_from, to) => (to === NEAR ? 10_000 : Infinity);
      return withPorts(cluster, async (near, far) => {
        await near.subscribe(CHANNEL);
        for (let left = 32; left > 0; left--) await far.publish(CHANNEL, VALUE_BYTES_MAX_DEFAULT);
        await sleep(6_000);
        await far.publish(CHANNEL);
      });
    },
    withRule: "none",
    withoutRule: "P3",
  },

  "P4-leader": subscriberLeftBehind(cutOffLeader),
  "P4-port": subscriberLeftBehind((world) => world.leader?.process.pause()),

  // The leader relays a message, and the connection breaks before the answer arrives.
  P5: {
    run: (cluster) =>
      withPorts(cluster, async (near, far) => {
        await near.subscribe(CHANNEL);
        await far.publish(CHANNEL);
        const deliverAgain = cluster.drop(({ to, message }) => to === FAR && "receivers" in message);
        const published = far.publish(CHANNEL);
        await sleep(50);
        for (const connection of cluster.world.network.connectionsOf(FAR)) connection.break();
        deliverAgain();
        await published;
      }),
    withRule: "none",
    withoutRule: "P5",
  },

  // A message is stuck on a connection that its port has given up, and arrives after the next one.
  P6: {
    run: (cluster) =>
      withPorts(cluster, async (near, far) => {
        await near.subscribe(CHANNEL);
        await far.publish(CHANNEL);
        const old = cluster.world.network.connectionsOf(FAR);
        // The leader does not see them close.
        for (const connection of old) replace(connection, { break: () => {} });
        const isOld = (passing: { connection: unknown; message: Message }): boolean =>
          old.some((connection) => connection === passing.connection) && passing.message["op"] === "publish";
        const release = cluster.hold(isOld);
        const stuck = far.publish(CHANNEL);
        await sleep(50);
        for (const connection of old) connection.client.side.down(connection);
        await stuck;
        await far.publish(CHANNEL);
        release();
      }),
    withRule: "none",
    withoutRule: "P6",
  },
};
