// Runs random pub/sub programs on Debian's redis-server and on two Redis ports of one cluster, and
// compares the replies and messages of each connection after each step.
//
// SEED is the seed, and PROGRAMS says how many run.
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { RedisServer } from "../../../../coordinator/redis/server.ts";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { NO_SECURITY } from "../../../../shared/net/security.ts";
import { LONG } from "../../../support/long.ts";
import { PATIENT } from "../../../support/patient.ts";
import { until } from "../../../support/polling.ts";
import { freePort } from "../../../support/ports.ts";
import { Peer, type Value } from "./peer.ts";

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 200 : 25));
const HAS_REDIS = spawnSync("redis-server", ["--version"]).status === 0;
const CONNECTIONS = 4;

type Words = readonly string[];

const often = <T>(arbitrary: fc.Arbitrary<T>, weight: number) => ({ arbitrary, weight });
const words = (...parts: readonly (string | fc.Arbitrary<string | Words>)[]): fc.Arbitrary<Words> =>
  fc.tuple(...parts.map((part) => (typeof part === "string" ? fc.constant(part) : part))).map((all) => all.flat());
const some = (name: fc.Arbitrary<string>) => fc.array(name, { maxLength: 3 });

/** Never empty: in Redis, `*` does not match the empty name. */
const channel = fc.oneof(
  often(fc.constantFrom("a", "ab", "b"), 5),
  often(fc.constantFrom("*", "a\r\nb", "\u00ff\u0000", "a".repeat(1_024)), 1),
);
const pattern = fc.constantFrom("*", "a*", "?", "[ab]", "[^a]*", "*b", "a", "\\*", "", "\u00ff?", "a[");
const payload = fc.oneof(
  often(fc.string({ unit: fc.constantFrom("x", "\r\n", '"', "\u0000", "\u00e3\u0081\u0082", "\u00ff") }), 8),
  // Around the size from which subscribers share a buffer.
  often(
    fc.integer({ min: 16_330, max: 16_390 }).map((length) => "\u00fe".repeat(length)),
    1,
  ),
);
const key = fc.constantFrom("k", "l");

const publish = words("PUBLISH", channel, payload);
const PUBLISHING = `if KEYS[1] then redis.call("SET", KEYS[1], "v") end
  for at = 1, #ARGV, 2 do redis.call("PUBLISH", ARGV[at], ARGV[at + 1]) end
  return "done"`;
const script = words(
  "EVAL",
  PUBLISHING,
  fc.oneof(words("0"), words("1", key)),
  fc.array(words(channel, payload), { maxLength: 3 }).map((pairs) => pairs.flat()),
);

const command = fc.oneof(
  often(publish, 8),
  often(script, 3),
  often(words("SUBSCRIBE", some(channel)), 2),
  often(words("PSUBSCRIBE", some(pattern)), 2),
  often(words("UNSUBSCRIBE", some(channel)), 1),
  often(words("PUNSUBSCRIBE", some(pattern)), 1),
  often(words("PUBSUB", "NUMSUB", some(channel)), 1),
  often(words("PUBSUB", "CHANNELS", some(pattern)), 1),
  often(words("PUBSUB", "NUMPAT"), 1),
  often(words("PING", some(payload)), 1),
  often(fc.oneof(words("SET", key, "v"), words("PUBLISH", channel), words("CLIENT", "GETNAME"), words("NOPE")), 1),
);

/** It begins with SET, by which `comparable` recognizes the reply of EXEC. */
const transaction = fc
  .tuple(
    fc.constantFrom<Words[]>(
      [],
      [],
      [["WATCH", "k"]],
      [
        ["WATCH", "k"],
        ["SET", "k", "changed"],
      ],
    ),
    fc.array(fc.oneof(often(publish, 6), often(script, 3), often(words("PUBLISH"), 1)), { maxLength: 4 }),
    fc.constantFrom("EXEC", "EXEC", "EXEC", "DISCARD"),
  )
  .map(([before, queued, end]): Words[] => [...before, ["MULTI"], ["SET", "l", "v"], ...queued, [end]]);

const pipeline = fc.oneof(
  often(
    fc
      .array(
        fc.oneof(
          often(
            command.map((each) => [each]),
            5,
          ),
          often(transaction, 1),
        ),
        { minLength: 1, maxLength: 5 },
      )
      .map((parts) => parts.flat()),
    8,
  ),
  // These act on the port at once, also on messages that are still on their way. So they run alone.
  often(fc.constantFrom<Words[]>([["HELLO", "3"]], [["HELLO", "2"]], [["RESET"]], [["QUIT"]]), 1),
);

const programs = fc.record({
  protocols: fc.array(fc.constantFrom("2", "3"), { minLength: CONNECTIONS, maxLength: CONNECTIONS }),
  steps: fc.array(fc.record({ on: fc.nat(CONNECTIONS - 1), pipeline }), { maxLength: 24, size: "max" }),
});

/** The connections of a program on Redis, or on the cluster. */
class Side {
  readonly #ports: readonly number[];
  readonly #peers: Peer[] = [];

  constructor(ports: readonly number[]) {
    this.#ports = ports;
  }

  async open(index: number, protocol: string): Promise<void> {
    const peer = await Peer.open(this.#ports[index % this.#ports.length] ?? 0);
    this.#peers[index] = peer;
    await peer.ask(["HELLO", protocol]);
  }

  /** Returns what each connection has received. */
  async step(on: number, lines: readonly Words[]): Promise<unknown[]> {
    const peer = this.#peers[on] as Peer;
    peer.send(...lines);
    if (lines[0]?.[0] === "QUIT") {
      await peer.until(() => peer.isClosed);
      await this.open(on, "2");
      this.#peers[on]?.replies.push(...peer.replies);
    }
    await this.#peers[on]?.settle();
    await Promise.all(this.#peers.filter((_each, index) => index !== on).map((each) => each.settle()));
    return this.#peers.map(({ replies, pushes }) => ({
      replies: replies.splice(0).map(comparable),
      pushes: inFixedOrder(pushes.splice(0)),
    }));
  }

  async close(): Promise<void> {
    for (const index of this.#peers.keys()) await this.step(index, [["RESET"]]);
    for (const peer of this.#peers) peer[Symbol.dispose]();
  }
}

function comparable(reply: Value): unknown {
  if (typeof reply !== "object" || reply === null) return reply;
  if (reply[0] === "server") return `HELLO ${String(reply[5])}`;
  // Within EXEC, PUBLISH answers 0.
  if (reply[0] === "+OK") return reply.map((each) => (typeof each === "number" ? 0 : each));
  const isChannelList = reply[0] !== "pong" && reply.every((each) => typeof each === "string");
  return isChannelList ? reply.toSorted() : reply;
}

/**
 * Redis defines no order among the patterns that match one message, or among the names that an
 * UNSUBSCRIBE without arguments ends. So this sorts the names within each run of such pushes.
 */
function inFixedOrder(pushes: readonly (readonly Value[])[]): unknown[] {
  const runs: { readonly same: string; readonly names: string[]; readonly counts: Value[] }[] = [];
  for (const push of pushes) {
    const [kind, name, ...rest] = push[0] === ">" ? push.slice(1) : push;
    const isEnding = String(kind).endsWith("unsubscribe");
    if (!isEnding && kind !== "pmessage") {
      runs.push({ same: JSON.stringify(push), names: [], counts: [] });
      continue;
    }
    const same = JSON.stringify([push[0], kind, isEnding ? [] : rest]);
    if (runs.at(-1)?.same !== same) runs.push({ same, names: [], counts: [] });
    runs.at(-1)?.names.push(JSON.stringify(name));
    if (isEnding) runs.at(-1)?.counts.push(...rest);
  }
  return runs.map((run) => ({ ...run, names: run.names.toSorted() }));
}

describe.skipIf(!HAS_REDIS)("pub/sub (needs redis-server)", () => {
  let redis: ChildProcess;
  let redisPort = 0;
  let cluster: TestCluster;
  const servers: RedisServer[] = [];

  beforeAll(async () => {
    redisPort = await freePort();
    const flags = ["--port", String(redisPort), "--bind", "127.0.0.1", "--save", ""];
    redis = spawn("redis-server", flags, { stdio: "ignore" });
    cluster = await startCluster();
    for (let count = 0; count < 2; count++) {
      const kv = await cluster.connect(PATIENT);
      servers.push(await RedisServer.start({ host: "127.0.0.1", port: 0, kv, security: NO_SECURITY, log: () => {} }));
    }
    (await until("redis-server", () => Peer.open(redisPort).catch(() => undefined))).socket.destroy();
  });
  afterAll(async () => {
    redis.kill();
    for (const server of servers) await server.stop();
    await cluster.close();
  });

  test(`${PROGRAMS} random programs agree with Redis`, async () => {
    const ports = servers.map(({ address }) => Number(address.split(":")[1]));
    let messages = 0;
    const property = fc.asyncProperty(programs, async ({ protocols, steps }) => {
      const sides = [new Side([redisPort]), new Side(ports)];
      try {
        for (const side of sides) for (const [index, protocol] of protocols.entries()) await side.open(index, protocol);
        for (const { on, pipeline: lines } of steps) {
          const [real, ours] = await Promise.all(sides.map((side) => side.step(on, lines)));
          expect(ours).toEqual(real);
          if (JSON.stringify(real).includes("message")) messages++;
        }
      } finally {
        await Promise.all(sides.map((side) => side.close()));
      }
    });
    await fc.assert(property, { numRuns: PROGRAMS, includeErrorInReport: true });
    expect(messages, "steps that delivered a message").toBeGreaterThan(PROGRAMS);
  });
});
