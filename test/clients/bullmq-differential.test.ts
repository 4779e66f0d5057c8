// Runs random BullMQ programs on Debian's redis-server and on Holdfast, and compares the results,
// errors, events and queues after each step. bullmq-programs/ has the generator.
//
// Each program has a seed of its own. SEED is the first one, and PROGRAMS says how many run.
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import type * as Bull from "bullmq";
import fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import type { TestCluster } from "../../coordinator/testing/cluster.ts";
import { bullmqBackend } from "../../shared/adapters/bullmq.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { LONG } from "../support/long.ts";
import { PATIENT } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import { SEED } from "../support/seed.ts";
import { compare, type Program, programs } from "./bullmq-programs/program.ts";
import { FIRST_IDS, Side } from "./bullmq-programs/side.ts";
import { HAS_PACKAGES, load } from "./packages.ts";
import { startSmallCluster } from "./small-cluster.ts";

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 90 : 30));
/** Programs per test. The clients are replaced after each, because they remember their queues. */
const GROUP = 100;
const SHRINK_MS = 120_000;
const HAS_REDIS = spawnSync("redis-server", ["--version"]).status === 0;

/** Redis holds one program at a time. */
const AGE_KEYS = `for _, key in ipairs(redis.call("KEYS", "*")) do
  local left = redis.call("PTTL", key)
  if left > 0 then redis.call("PEXPIRE", key, left - ARGV[1]) end
end`;

interface Redis {
  on(event: "error", listener: () => void): Redis;
  call(...words: (string | number)[]): Promise<unknown>;
  disconnect(): void;
}

describe.skipIf(!HAS_PACKAGES || !HAS_REDIS)("BullMQ (needs redis-server, and test/clients/install)", () => {
  let server: ChildProcess;
  let redis: Redis;
  let cluster: TestCluster;
  let queues = 0;

  beforeAll(async () => {
    const port = await freePort();
    server = spawn("redis-server", ["--port", String(port), "--bind", "127.0.0.1", "--save", ""], { stdio: "ignore" });
    cluster = await startSmallCluster();
    const Client = load<new (options: object) => Redis>("ioredis");
    redis = new Client({ host: "127.0.0.1", port, maxRetriesPerRequest: null }).on("error", () => {});
    await redis.call("PING");
    // BullMQ and the backend follow the faked time. The running cluster keeps the real `Date.now`.
    vi.useFakeTimers({ toFake: ["Date"] });
  });
  afterAll(async () => {
    vi.useRealTimers();
    redis.disconnect();
    server.kill();
    await cluster.close();
  });

  async function run(program: Program, kvs: readonly KvClient[]): Promise<void> {
    const { Job, withBackend, createRedisBackend } = load<typeof Bull>("bullmq");
    const names = Array.from({ length: program.queues }, () => `q${++queues}`);
    await redis.call("FLUSHALL");
    for (const [index, name] of names.entries()) {
      await redis.call("SET", `bull:${name}:id`, FIRST_IDS[index] as number);
      await kvs[0]?.increment(`bull:${name}~id`, FIRST_IDS[index] as number);
    }
    const onRedis = { clients: [withBackend(createRedisBackend)], connection: redis, lastEventId: "0-0" };
    const clients = kvs.slice(0, program.clients).map((kv) => withBackend(bullmqBackend(kv)));
    const sides = {
      redis: new Side(onRedis as never, names, program.worker),
      holdfast: new Side({ clients, kvs, connection: {}, lastEventId: "$" }, names, program.worker),
    };
    try {
      await Promise.all([sides.redis.open(), sides.holdfast.open()]);
      await compare(program, {
        ...sides,
        Job,
        ageRedis: async (ms) => void (await redis.call("EVAL", AGE_KEYS, 0, ms)),
      });
    } finally {
      await Promise.all([sides.redis.close(), sides.holdfast.close()]);
    }
  }

  const groups = Array.from({ length: Math.ceil(PROGRAMS / GROUP) }, (_, index) => [
    SEED + index * GROUP,
    SEED + Math.min(PROGRAMS, (index + 1) * GROUP) - 1,
  ]);
  test.each(groups)("the programs with the seeds %i to %i do the same as on Redis", async (first, last) => {
    await using one = await cluster.connect(PATIENT);
    await using other = await cluster.connect(PATIENT);
    const property = fc.asyncProperty(programs, (program) => run(program, [one, other]));
    for (let seed = first; seed <= last; seed++) {
      const options = { seed, numRuns: 1, unbiased: true, interruptAfterTimeLimit: SHRINK_MS };
      const details = await fc.check(property, { ...options, includeErrorInReport: true });
      expect(details.failed, await fc.asyncDefaultReportMessage(details)).toBe(false);
    }
  });
});
