// Pub/sub on two Redis ports of a cluster in this process: order, limits, and where it differs
// from Redis. differential.test.ts compares everything else with Redis.
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from "vitest";
import { MessageFrames } from "../../../../coordinator/redis/pubsub/frames.ts";
import { RedisServer } from "../../../../coordinator/redis/server.ts";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import type { KvClient } from "../../../../shared/client/client.ts";
import { TokenSet } from "../../../../shared/net/auth.ts";
import { NO_SECURITY, type Security } from "../../../../shared/net/security.ts";
import { PATIENT } from "../../../support/patient.ts";
import { Peer } from "./peer.ts";

const MEBIBYTE = 1024 * 1024;

interface Port {
  readonly server: RedisServer;
  readonly kv: KvClient;
  readonly log: string[];
  readonly open: () => Promise<Peer>;
}

let cluster: TestCluster;
let first: Port;
let second: Port;
const servers: RedisServer[] = [];
const peers: Peer[] = [];

async function serve(on: TestCluster, security: Security = NO_SECURITY): Promise<Port> {
  const kv = await on.connect(PATIENT);
  const log: string[] = [];
  const options = { host: "127.0.0.1", port: 0, kv, security, blockingPops: true };
  const server = await RedisServer.start({ ...options, log: (text) => log.push(text) });
  servers.push(server);
  const open = async (): Promise<Peer> => {
    const peer = await Peer.open(Number(server.address.split(":")[1]));
    peers.push(peer);
    return peer;
  };
  return { server, kv, log, open };
}

async function subscriber(port: Port, ...channels: readonly string[]): Promise<Peer> {
  const peer = await port.open();
  await peer.change("SUBSCRIBE", ...channels);
  return peer;
}

const numbers = (count: number): string[] => Array.from({ length: count }, (_, index) => String(index));
const failure = (start: RegExp): unknown => expect.stringMatching(start);

beforeAll(async () => {
  cluster = await startCluster();
  first = await serve(cluster);
  second = await serve(cluster);
});
afterEach(async () => {
  vi.restoreAllMocks();
  for (const peer of peers.splice(0)) peer.socket.destroy();
  for (const server of servers.splice(2)) await server.stop();
  await expect.poll(() => servers.map(({ clients }) => clients.connected + clients.subscribed)).toEqual([0, 0]);
});
afterAll(async () => {
  for (const server of servers) await server.stop();
  await cluster.close();
});

describe("order", () => {
  const SCRIPT = "redis.call('SET', KEYS[1], 1) return redis.call('PUBLISH', 'held', 'm')";

  test.each([
    ["PUBLISH", ["PUBLISH", "held", "m"]],
    ["a script", ["EVAL", SCRIPT, "1", "other"]],
  ])("the message of %s waits for an earlier write in its pipeline, and later writes do not", async (name, line) => {
    const [listener, writer] = [await subscriber(second, "held"), await first.open()];
    const put = first.kv.put.bind(first.kv);
    let release = (): void => {};
    vi.spyOn(first.kv, "put").mockImplementationOnce(async (...args) => {
      await new Promise<void>((resolve) => (release = resolve));
      return await put(...args);
    });
    await first.kv.delete("other");
    const replies = writer.ask("SET slow 1", line, "PUBLISH held next", ["SET", name, "later"]);
    await expect.poll(() => second.kv.get(name)).not.toBeNull();
    if (name === "a script") await expect.poll(() => second.kv.get("other")).not.toBeNull();
    await (await first.open()).ask("PUBLISH held overtakes");
    release();
    await replies;
    await listener.settle();
    expect(listener.payloads).toEqual(["overtakes", "m", "next"]);
  });

  test("subscribers at all ports get the messages of concurrent publishers in one order", async () => {
    const listeners = [await subscriber(first, "all"), await subscriber(second, "all")];
    const writers = [await first.open(), await second.open()];
    const sent = writers.map((_writer, index) => numbers(1_000).map((number) => `${index}:${number}`));
    const replies = writers.map((writer, index) =>
      writer.ask(...(sent[index] ?? []).map((text) => `PUBLISH all ${text}`)),
    );
    expect(new Set((await Promise.all(replies)).flat())).toEqual(new Set([2]));
    for (const listener of listeners) await listener.settle();
    const [payloads = [], others] = listeners.map((listener) => listener.payloads);
    expect(others).toEqual(payloads);
    expect(["0:", "1:"].map((from) => payloads.filter((text) => String(text).startsWith(from)))).toEqual(sent);
  });

  test("a RESP3 client gets messages while it is blocked", async () => {
    const [listener, writer] = [await first.open(), await second.open()];
    await listener.ask("HELLO 3");
    await listener.change("SUBSCRIBE", "blocked");
    listener.send("PING", "BLPOP queue 0");
    await listener.until(() => listener.replies.length > 0);
    await writer.ask("PUBLISH blocked m");
    await listener.until(() => listener.payloads.length > 0);
    await writer.ask("RPUSH queue item");
    await listener.until(() => listener.replies.length > 1);
    expect(listener.replies).toEqual(["+PONG", ["queue", "item"]]);
  });
});

describe("transactions and scripts", () => {
  test("they publish once, although conflicts make them run again", async () => {
    const listener = await subscriber(first, "counted");
    const script = "return redis.call('PUBLISH', 'counted', redis.call('INCR', KEYS[1]))";
    const writers = [await first.open(), await second.open()];
    const lines = numbers(15).flatMap(() => [["EVAL", script, "1", "n"], "MULTI", ["EVAL", script, "1", "n"], "EXEC"]);
    await Promise.all(writers.map((writer) => writer.ask(...lines)));
    await listener.settle();
    expect(listener.payloads.map(Number).toSorted((a, b) => a - b)).toEqual(
      numbers(60).map((text) => Number(text) + 1),
    );
  });

  test("they publish nothing if they fail, and change nothing if a message is too large", async () => {
    const [listener, writer] = [await subscriber(second, "never"), await first.open()];
    const begin = "redis.call('SET', KEYS[1], 1) redis.call('PUBLISH', 'never', 'm')";
    const evaluate = (end: string): string[] => ["EVAL", `${begin} ${end}`, "1", "unchanged"];
    const exec = async (...lines: readonly (string | string[])[]) =>
      (await writer.ask("MULTI", "PUBLISH never m", ...lines, "EXEC")).at(-1);
    const tooLarge = ["PUBLISH", "never", "x".repeat(MEBIBYTE + 1)];
    const many = numbers(200).map((number) => `SET many:${number} 1`);
    expect([
      ...(await writer.ask(
        evaluate("error('no')"),
        evaluate("redis.call('SET', KEYS[1], string.rep('x', 2^21))"),
        evaluate("redis.call('PUBLISH', 'never', string.rep('x', 2^20 + 1))"),
        evaluate("for i = 1, 10000 do redis.call('PUBLISH', 'never', 'm') end"),
        evaluate("for i = 1, 8 do redis.call('PUBLISH', 'never', string.rep('x', 2^20)) end"),
        ["EVAL_RO", "return redis.call('PUBLISH', 'never', 'm')", "0"],
      )),
      await exec("SET unchanged 1", tooLarge),
      await exec("SET unchanged 1", ...many, tooLarge),
      await exec(...many, ["SET", "large", "x".repeat(2 * MEBIBYTE)]),
    ]).toEqual(
      [
        /^-ERR .*no/,
        /^-TOO_LARGE/,
        /^-TOO_LARGE/,
        /^-TOO_LARGE .* 10000 messages/,
        /^-TOO_LARGE .* 8388608 bytes/,
        /^-ERR Write commands/,
        /^-TOO_LARGE/,
        /^-TOO_LARGE/,
        /^-TOO_LARGE/,
      ].map(failure),
    );
    await listener.settle();
    expect([listener.payloads, await first.kv.get("unchanged")]).toEqual([[], null]);
  });
});

describe("limits", () => {
  test("a name has 1,024 bytes, and a message 1 MiB", async () => {
    const [name, payload] = ["\u00ff".repeat(1_024), "\u0000".repeat(MEBIBYTE)];
    const [listener, writer] = [await subscriber(second, name), await first.open()];
    const tooLong = [
      ["PUBLISH", name, `${payload}x`],
      ["PUBLISH", `${name}x`, "m"],
      ["SUBSCRIBE", `${name}x`],
      ["PSUBSCRIBE", `${name}x`],
    ];
    expect(await writer.ask(...tooLong, ["PUBLISH", name, payload])).toEqual([
      ...tooLong.map(() => failure(/^-TOO_LARGE /)),
      1,
    ]);
    await listener.settle();
    expect(listener.payloads.map((each) => each === payload)).toEqual([true]);
  });

  test("at the limit for patterns, the error follows the confirmations of those that fit", async () => {
    const listener = await first.open();
    const [error] = await listener.ask(["PSUBSCRIBE", ...numbers(10_001).map((number) => `${number}:*`)]);
    expect([error, listener.pushes.length]).toEqual([failure(/^-TOO_LARGE /), 10_000]);
  });

  test("a subscriber that does not read is disconnected, and the others get everything", async () => {
    const [slow, fast, writer] = [
      await subscriber(first, "flood"),
      await subscriber(first, "flood"),
      await first.open(),
    ];
    slow.socket.pause();
    const logged = first.log.length; // the refusals of earlier tests
    const line = ["PUBLISH", "flood", "x".repeat(MEBIBYTE / 4)];
    let sent = 0;
    while (first.server.clients.dropped === 0) {
      await writer.ask(line, line, line, line);
      sent += 4;
      await fast.until(() => fast.pushes.length > sent);
    }
    expect(sent / 4).toBeGreaterThanOrEqual(32);
    expect(first.log.slice(logged)).toEqual([expect.stringMatching(/was closed: it reads its messages too slowly$/)]);
    slow.socket.resume();
    await slow.until(() => slow.isClosed);
    await expect.poll(() => writer.ask("PUBLISH flood m")).toEqual([1]);
  });

  test("the receivers of a message share its payload, whatever their patterns and versions are", () => {
    const frames = new MessageFrames();
    const payload = "x".repeat(MEBIBYTE);
    const all = numbers(1_000).map((_, index) =>
      frames.get("c", payload, index % 3 === 0 ? undefined : `[c${index}]`, index % 2 === 0 ? 2 : 3),
    );
    expect([...new Set(all.map(({ shared }) => shared))].map((shared) => shared?.receivers)).toEqual([1_000]);
    expect(Math.max(...all.map(({ text }) => text.length))).toBeLessThan(100);
  });

  test("a large message arrives whole for its channel and for each pattern", async () => {
    const [reader, writer] = [await subscriber(first, "wide"), await first.open()];
    await reader.change("PSUBSCRIBE", "wid?", "w?de");
    const payload = "x".repeat(MEBIBYTE / 8);
    await writer.ask(["PUBLISH", "wide", payload]);
    await reader.until(() => reader.payloads.length === 3);
    expect(new Set(reader.pushes.slice(-3))).toEqual(
      new Set([
        ["message", "wide", payload],
        ["pmessage", "wid?", "wide", payload],
        ["pmessage", "w?de", "wide", payload],
      ]),
    );
  });
});

describe("refusals", () => {
  test.each([
    ["SUBSCRIBE fine __keyevent@0__:expired", /^-NOPERM .* no keyspace notifications/],
    ["PSUBSCRIBE __keyspace@0__:*", /^-NOPERM .* no keyspace notifications/],
    ["PSUBSCRIBE __key*__:*", /^-NOPERM .* no keyspace notifications/],
    ["SPUBLISH c m", /^-NOPERM .* no sharded channels/],
    ["PUBSUB SHARDCHANNELS", /^-NOPERM .* no sharded channels/],
  ])("%s", async (line, error) => {
    expect(await (await first.open()).ask(line, "PING")).toEqual([failure(error), "+PONG"]);
  });

  test("SUBSCRIBE within MULTI aborts it", async () => {
    const replies = await (await first.open()).ask("MULTI", "SUBSCRIBE c", "EXEC", "PING");
    expect(replies).toEqual(["+OK", failure(/^-NOPERM .* within MULTI/), failure(/^-EXECABORT/), "+PONG"]);
  });

  test("the read token may subscribe, but not publish", async () => {
    const [admin, read] = ["admin-token-0123456789", "read-token-0123456789"];
    const port = await serve(cluster, { ...NO_SECURITY, tokens: new TokenSet({ admin: [admin], read: [read] }) });
    const [reader, writer] = [await port.open(), await port.open()];
    expect(await reader.ask("SUBSCRIBE guarded", ["AUTH", read], "PUBLISH guarded m")).toEqual([
      failure(/^-NOAUTH/),
      "+OK",
      failure(/^-NOPERM this token may only read/),
    ]);
    await reader.change("SUBSCRIBE", "guarded");
    expect(await writer.ask(["AUTH", admin], "PUBLISH guarded m")).toEqual(["+OK", 1]);
  });
});

test("CLIENT LIST, INFO and the metrics show the subscribers of the port", async () => {
  const [listener, other] = [await subscriber(first, "a", "b"), await first.open()];
  await listener.change("PSUBSCRIBE", "c*");
  await subscriber(first, "a");
  await subscriber(second, "elsewhere");
  const [subscribed, normal, info] = await other.ask(
    "CLIENT LIST TYPE pubsub",
    "CLIENT LIST TYPE normal",
    "INFO clients stats",
  );
  expect(subscribed).toMatch(/^.* flags=P db=0 sub=2 psub=1 .*\n.* flags=P db=0 sub=1 psub=0 .*\n$/);
  expect(normal).toMatch(/^.* flags=N db=0 sub=0 psub=0 .*\n$/);
  expect(info).toMatch(/pubsub_clients:2\r\n[^]*pubsub_channels:2\r\npubsub_patterns:1\r\n/);
  expect(await first.server.metricsText("1")).toContain("\nkv_redis_subscribers 2\n");
});

test("a port that loses the leader disconnects its subscribers, and only them", async () => {
  await using own = await startCluster({ coordinators: 2 });
  const port = await serve(own);
  const [listener, writer] = [await subscriber(port, "c"), await port.open()];
  await own.stopLeader();
  await listener.until(() => listener.isClosed);
  expect(port.log).toContainEqual(expect.stringMatching(/^subscribers are disconnected/));
  const subscribeAgain = async (): Promise<unknown> => {
    using again = await subscriber(port, "again");
    await writer.ask("PUBLISH again m");
    await again.settle();
    return again.payloads;
  };
  await expect.poll(subscribeAgain).toEqual(["m"]);
  await port.server.stop();
});
