// How pub/sub behaves in time, with the figures of docs/internals/protocol-rules.md.
// scripts/pubsub.ts switches its rules off.
import { expect, test } from "vitest";
import type { CoordinatorEvent } from "../../coordinator/core/coordinator.ts";
import { PORT_SILENT_MS_MAX, PORTS_MAX, PUBSUB_WAIT_MS_MIN } from "../../shared/limits.ts";
import { appIdentity } from "../../shared/net/auth.ts";
import { HELLO } from "../../shared/protocol/version.ts";
import { RecordingSubscriber } from "../support/recording-subscriber.ts";
import { cutOffLeader, FAR, NEAR, withPorts } from "./scripts/pubsub.ts";
import { FIRST, resultOf, ScriptedCluster, SECOND } from "./scripts/script.ts";
import { sleep } from "./workloads/application.ts";
import type { World } from "./world/world.ts";

function withStandby(): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), {});
  cluster.startStandby();
  return cluster;
}

test.each([
  ["dies", (world: World) => world.crashCoordinator(FIRST), 100],
  ["hangs", (world: World) => world.leader?.process.pause(), 5_000],
  ["is cut off from the nodes", cutOffLeader, 3_500],
  ["is cut off from the port", (world: World) => world.network.block(FIRST, NEAR), 5_000],
])("P4: a subscriber is lost in time if the leader %s", async (_name, fault, withinMs) => {
  const cluster = withStandby();
  const { world } = cluster;
  const violated = await withPorts(cluster, async (near) => {
    const { record } = await near.subscribe("news");
    fault(world);
    await sleep(withinMs);
    expect(record.endedAt).toBeLessThan(Infinity);
  });
  expect(violated).toBe("none");
});

test("a leader that pauses for three seconds, and is not replaced, keeps its subscribers", async () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const { leader } = cluster.world;
  await withPorts(cluster, async (near, far) => {
    const { record } = await near.subscribe("news");
    await far.publish("news");
    leader?.process.pause();
    const published = far.publish("news");
    await sleep(3_000);
    leader?.process.resume();
    expect(await published).toMatchObject({ outcome: "ok", receivers: 1 });
    await sleep(100);
    expect([record.received.length, record.endedAt]).toEqual([2, Infinity]);
  });
});

test("P5: a planned handover delays messages by less than two seconds, and fails none", async () => {
  const cluster = withStandby();
  const { world } = cluster;
  await withPorts(cluster, async (near) => {
    const calls = [];
    for (let index = 0; index < 500; index++) {
      if (index === 50) world.request({ op: "stepdown" }, () => {}, FIRST);
      calls.push(near.publish("news"));
      await sleep(1);
    }
    const published = await Promise.all(calls);
    expect(world.leader?.process.name).toBe(SECOND);
    expect(published.filter(({ outcome }) => outcome !== "ok")).toEqual([]);
    expect(Math.max(...published.map(({ calledAt, settledAt }) => settledAt - calledAt))).toBeLessThan(2_000);
  });
});

test("P5: without a leader, a message fails at its deadline, and a later one waits for the next leader", async () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const { world } = cluster;
  world.crashCoordinator(FIRST);
  const violated = await withPorts(cluster, async (near) => {
    const { outcome, calledAt, settledAt } = await near.publish("news");
    expect([outcome, Math.round((settledAt - calledAt) / 100) * 100]).toEqual(["failed", PUBSUB_WAIT_MS_MIN]);
    const [subscribed, published] = [near.subscribe("news"), near.publish("news")];
    await sleep(3_000);
    world.startCoordinator(FIRST);
    expect((await subscribed).record.confirmedAt).toBeLessThan(Infinity);
    expect(await published).toMatchObject({ outcome: "ok", receivers: 1 });
  });
  expect(violated).toBe("none");
});

test("an idle port sends two pings a second, and a burst of messages shares lines", async () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  await withPorts(cluster, async (near) => {
    await Promise.all(Array.from({ length: 1_000 }, (_, index) => near.subscribe(`room:${index}`)));
    const sent: unknown[] = [];
    cluster.world.network.intercept = ({ from, message }) => void (from === NEAR && sent.push(message["op"]));
    await sleep(10_000);
    const askedForMembers = ["hello", "hello"];
    expect(sent.splice(0).map(String).toSorted()).toEqual([
      ...askedForMembers,
      ...Array.from({ length: 20 }, () => "ping"),
    ]);
    await Promise.all(Array.from({ length: 128 }, () => near.publish("room:1")));
    expect(sent.filter((op) => op === "publish")).toHaveLength(2);
  });
});

test("the leader drops the subscriptions of a port that has vanished", async () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const { network } = cluster.world;
  await withPorts(cluster, async (near, far) => {
    await far.subscribe("news");
    for (const connection of network.connectionsOf(FAR)) connection.break = () => {};
    network.block(FAR, FIRST);
    await sleep(PORT_SILENT_MS_MAX - 1_000);
    expect(await near.channels.activeChannels()).toEqual(["news"]);
    await sleep(2_500);
    expect(await near.channels.activeChannels()).toEqual([]);
  });
});

test("expensive patterns lose no message, and the leader spreads their work over iterations", async () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const subscriber = new RecordingSubscriber();
  const channel = `${"a".repeat(1_000)}b`;
  await withPorts(cluster, async ({ channels }) => {
    for (let length = 500; length < 505; length++)
      await channels.subscribe(subscriber, "pattern", `*${"a".repeat(length)}b`);
    expect(await channels.publish(channel, "")).toBe(5);
  });
  expect(subscriber.events).toHaveLength(5);

  const { core, process } = cluster.world.leader as NonNullable<World["leader"]>;
  const answeredIn = (...lines: object[]) =>
    core
      ?.handle(
        lines.map((line) => ({ type: "line", client: -1, line: { ...line } })),
        process.now,
      )
      .flatMap((effect) =>
        effect.type === "answer" && effect.client === -1 ? [(effect.message as { id: number }).id] : [],
      );
  const publish = { op: "publish", messages: [[channel, ""]] };
  answeredIn({ id: 1, op: "listen", port: "port" });
  expect(answeredIn({ id: 2, ...publish }, { id: 3, ...publish }, { id: 4, op: "ping" })).not.toContain(3);
  expect(answeredIn()).toContain(3);
});

test("an application at the limit of ports, or of waiting requests, cuts off only itself", () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const { core, process } = cluster.world.leader as NonNullable<World["leader"]>;
  const [blog = "", shop = ""] = ["blog", "shop"].map((app) => cluster.ask({ op: "addapp", app })["token"] as string);
  const from = (client: number, ...lines: object[]): CoordinatorEvent[] =>
    lines.map((line, index) => ({ type: "line", client, line: { id: 100 + index, ...line } }));
  const listening = (client: number, token: string): CoordinatorEvent[] => [
    { type: "identified", client, peer: "port", identity: appIdentity(token) },
    ...from(client, HELLO, { op: "listen", port: `${client}` }),
  ];
  const refusedIn = (events: CoordinatorEvent[]): number[] => {
    const answers = (core?.handle(events, process.now) ?? []).flatMap((each) => (each.type === "answer" ? [each] : []));
    return [...new Set(answers.filter(({ message }) => "code" in message).map(({ client }) => client))];
  };
  const blogPorts = Array.from({ length: PORTS_MAX + 1 }, (_, index) => -2 - index);
  const ports = [...blogPorts.flatMap((client) => listening(client, blog)), ...listening(-1, shop)];
  expect(refusedIn(ports)).toEqual([blogPorts.at(-1)]);

  // The patterns use up the iteration, so the requests after the first message wait.
  const patterns = [500, 501, 502, 503, 504].map((length) => `*${"a".repeat(length)}b`);
  const expensive = [
    ...patterns.map((name) => ({ op: "subscribe", subscriber: 1, name, pattern: true })),
    { op: "publish", messages: [[`${"a".repeat(1_000)}b`, ""]] },
  ];
  const large = { op: "publish", messages: [["news", "A".repeat(1024 * 1024)]] };
  const filling = from(-2, ...expensive, ...Array.from({ length: 63 }, () => large));
  expect(refusedIn([...filling, ...from(-1, large)])).toEqual([-2]);
});

test("malformed requests are refused, and so are all before listen", () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const publish = (messages: unknown) => resultOf(cluster.ask({ op: "publish", messages }));
  expect(publish([["a", ""]])).toBe("NO_LEADER");
  cluster.send({ op: "listen", port: "port" });
  const tooMany = Array.from({ length: 65 }, () => ["a", ""]);
  for (const messages of [undefined, "a", [null], [["a"]], [[1, ""]], [["a", "not base64"]], [["a", 1]], tooMany])
    expect(publish(messages), JSON.stringify(messages)).toBe("BAD_REQUEST");
  expect(publish([["a".repeat(1_025), ""]])).toBe("TOO_LARGE");
  expect(resultOf(cluster.ask({ op: "subscribers", channels: [7] }))).toBe("BAD_REQUEST");
  expect(resultOf(cluster.ask({ op: "listen", port: "again" }))).toBe("BAD_REQUEST");
  expect(publish([["a", "YQ=="]])).toBe("ok");
});
