// Pub/sub over real connections. The simulator covers faults of the leader.
import { expect, onTestFinished, test } from "vitest";
import { type ClusterOptions, startCluster } from "../../../support/test-cluster.ts";
import { openChannels } from "../../../../coordinator/redis/pubsub/channels.ts";
import { openSession } from "../../../../shared/client/connection/session.ts";
import { CHANNEL_BYTES_MAX, PORT_UNREAD_BYTES_MAX, VALUE_BYTES_MAX_DEFAULT } from "../../../../shared/limits.ts";
import { PATIENT } from "../../../support/patient.ts";
import { soon } from "../../../support/polling.ts";
import { RecordingSubscriber } from "../../../support/recording-subscriber.ts";

const ALL_BYTES = String.fromCharCode(...Array.from({ length: 256 }, (_, byte) => byte));

async function twoPorts(options?: ClusterOptions) {
  const cluster = await startCluster(options);
  const open = async () => openChannels(await cluster.connect(PATIENT));
  const [one, other] = [await open(), await open()];
  onTestFinished(async () => {
    await Promise.all([one.close(), other.close()]);
    await cluster.close();
  });
  return { cluster, one, other, subscriber: new RecordingSubscriber() };
}

test("messages arrive in order, once for each subscription, between its two confirmations", async () => {
  const { one, other, subscriber } = await twoPorts();
  const remote = new RecordingSubscriber();
  await other.subscribe(remote, "pattern", "n?ws*");
  const results = await Promise.all([
    one.publish("news", "early"),
    one.subscribe(subscriber, "channel", "news", () => subscriber.events.push("subscribed")),
    one.subscribe(subscriber, "channel", "news"),
    one.subscribe(subscriber, "pattern", "*s"),
    one.publish("news", "1"),
    one.publish("other", "2"),
    one.unsubscribe(subscriber, "channel", "news", () => subscriber.events.push("unsubscribed")),
    one.publish("news", ""),
  ]);
  expect(results.filter((result) => result !== undefined)).toEqual([1, 3, 0, 2]);
  expect(subscriber.events).toEqual(["subscribed", "news=1", "*s:news=1", "unsubscribed", "*s:news="]);
  await soon(() => expect(remote.events).toEqual(["n?ws*:news=early", "n?ws*:news=1", "n?ws*:news="]));
});

test("counts cover all ports, and follow subscribers that leave and ports that close", async () => {
  const { one, other, subscriber } = await twoPorts();
  const names = Array.from({ length: 200 }, (_, index) => `room:${index}`);
  await Promise.all(names.map((name) => one.subscribe(subscriber, "channel", name)));
  await one.subscribe(subscriber, "pattern", "room:*");
  const remote = new RecordingSubscriber();
  await other.subscribe(remote, "channel", "room:7");
  await other.subscribe(remote, "pattern", "room:*");
  expect(await other.subscriberCounts([...names, "none"])).toEqual([...names.map((_, at) => (at === 7 ? 2 : 1)), 0]);
  expect(await other.activeChannels("*:19[89]")).toEqual(["room:198", "room:199"]);
  expect(await other.patternCount()).toBe(1);

  const pending = one.subscribe(subscriber, "channel", "pending");
  one.leave(subscriber);
  await pending;
  expect(await one.activeChannels()).toEqual(["room:7"]);
  await other.close();
  expect(remote.events).toEqual(["lost"]);
  await expect(other.publish("a", "b")).rejects.toMatchObject({ code: "SHUTTING_DOWN" });
  await soon(async () => expect([await one.activeChannels(), await one.patternCount()]).toEqual([[], 0]));
  expect(subscriber.events).toEqual([]);
});

test.each([1_024, VALUE_BYTES_MAX_DEFAULT])("any bytes pass up to a value limit of %d", async (valueBytesMax) => {
  const { one, subscriber } = await twoPorts({ valueBytesMax });
  const channel = ALL_BYTES.padEnd(CHANNEL_BYTES_MAX, "\0");
  const largest = ALL_BYTES.repeat(valueBytesMax / ALL_BYTES.length);
  await one.subscribe(subscriber, "channel", channel);
  await expect(one.publish(channel, `${largest}!`)).rejects.toMatchObject({ code: "TOO_LARGE" });
  await expect(one.publish(`${channel}!`, "")).rejects.toMatchObject({ code: "TOO_LARGE" });
  await expect(one.subscribe(subscriber, "pattern", `${channel}!`)).rejects.toMatchObject({ code: "TOO_LARGE" });
  const messages = [largest, ...Array.from({ length: 100 }, (_, index) => String(index))];
  await Promise.all(messages.map((message) => one.publish(channel, message)));
  expect(subscriber.events).toEqual(messages.map((message) => `${channel}=${message}`));
  expect(await one.subscriberCounts(messages.map(() => channel))).toEqual(messages.map(() => 1));
});

test("a port that does not read is cut off, and publishers do not wait for it", async () => {
  const { cluster, one } = await twoPorts();
  await using slow = await openSession(cluster.addresses[0] ?? "", PATIENT);
  const ended = slow.call({ op: "listen", port: "slow" }, () => {}).catch((error: unknown) => error);
  await slow.call({ op: "subscribe", subscriber: 1, name: "large" });
  slow.pauseReading();
  const message = "x".repeat(VALUE_BYTES_MAX_DEFAULT);
  let sentBytes = 0;
  while ((await one.publish("large", message)) > 0) sentBytes += message.length;
  expect(sentBytes).toBeLessThan(2 * PORT_UNREAD_BYTES_MAX);
  slow.resumeReading();
  expect(await ended).toMatchObject({ code: "NO_LEADER" });
});
