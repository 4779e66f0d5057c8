// Clients and the Redis port under churn: every connection, key, channel, stream and job has a new
// name. They run in this process and the cluster does not, so the census sees only what they hold.
//
// A census walks the whole heap several times, so those tests are long ones.
import { once } from "node:events";
import { withBackend } from "bullmq";
import { afterAll, beforeAll, expect, test } from "vitest";
import { RedisServer } from "../../../coordinator/redis/server.ts";
import { bullmqBackend } from "../../../shared/client/adapters/bullmq.ts";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import { request, talk } from "../../coordinator/redis/talk.ts";
import { longTest } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { grownBy } from "./census.ts";

const ROUNDS = 200;
const CONCURRENCY = 10;
const OPTIONS = { connection: {} };
/** A client replaces this array whenever a slot changes. */
const SLOT_MAP = /^4096 entries/;
const SCRIPTS = /"return redis/;
const SCAN_CURSORS = /\[ ' \d+', '/;
const STREAM_HEADS = /\{ head: /;
/** Of BullMQ: records that were read, the ids of events that were seen, and the heads of lists. */
const QUEUE_CACHES = [/\[ 'bull:.*\{ version: /, /up to '\d+\/\w+'$/, /up to '(?:wait|delayed)\//];
/** Gets a key of its own in a queue. */
const LARGE = "x".repeat(20_000);

let cluster: ClusterProcess;
let kv: KvClient;
let lastNumber = 0;

beforeAll(async () => {
  cluster = await ClusterProcess.start({ nodes: 1 });
  kv = await connect(cluster.address, PATIENT);
});
afterAll(async () => {
  await kv.close();
  await cluster.close();
});

async function churn(rounds: number, round: (name: string) => Promise<unknown>): Promise<void> {
  const lane = async (): Promise<void> => {
    for (let count = 0; count < rounds / CONCURRENCY; count++) await round(`n${++lastNumber}`);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, lane));
}

/**
 * What has grown with the rounds, once they are warmed up.
 * @param caches The entries of collections whose limit is beyond these rounds.
 * @param idle Resolves when the work that the rounds have left behind is done.
 */
async function grownIn(
  caches: readonly RegExp[],
  round: (name: string) => Promise<unknown>,
  idle?: () => Promise<unknown>,
): Promise<string[]> {
  await churn(2 * CONCURRENCY, round).then(idle);
  const grown = await grownBy(0.75 * ROUNDS, async () => void (await churn(ROUNDS, round).then(idle)));
  return grown.filter((line) => ![SLOT_MAP, ...caches].some((cache) => cache.test(line)));
}

/** The keys that never expire. */
async function lastingKeys(prefix: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key, expiresAt } of kv.scan({ prefix, values: true })) if (!expiresAt) keys.push(key);
  return keys.toSorted();
}

longTest("the census finds a map that gets an entry in each round, and the promises in it", async () => {
  const kept = new Map<string, Promise<unknown>>();
  const grown = await grownIn([], async (name) => void kept.set(name, Promise.resolve()));
  expect(grown).toEqual([expect.stringMatching(/objects of Promise/), expect.stringContaining(`${kept.size} entries`)]);
});

longTest("the Redis port keeps nothing of past connections but its caches of scripts and cursors", async () => {
  const options = { host: "127.0.0.1", port: 0, kv, security: NO_SECURITY, log: () => {} };
  const server = await RedisServer.start(options);
  const port = Number(server.address.split(":")[1]);
  await kv.putMany([1, 2, 3].map((number) => [`scanned~${number}`, "x"]));
  const send = (...lines: string[][]) => talk(port, lines.map((words) => request(...words)).join(""));
  const words = (text: string): string[][] => text.split("; ").map((line) => line.split(" "));
  const grown = await grownIn([SCRIPTS, SCAN_CURSORS], async (name) => {
    const replies = await Promise.all([
      send(...words(`CLIENT SETNAME ${name}; SET ${name} 1 EX 60; GET ${name}; ${name}; PUBLISH ${name} 1`)),
      send(...words(`SUBSCRIBE ${name}; PSUBSCRIBE ${name}*; PING`)),
      send(...words(`WATCH ${name}:w; MULTI; HSET ${name}:h a 1; INCR ${name}:i; EXEC; WATCH ${name}; MULTI`)),
      send(...words(`RPUSH ${name}:l 1; HSET ${name}:h b 1; BLPOP ${name}:l 1; BLPOP ${name}:l 0.001`)),
      send(["EVAL", `return redis.call('incr', KEYS[1]) -- ${name}`, "1", `${name}:i`], ["SCAN", "0", "COUNT", "1"]),
    ]);
    expect(replies.flat().filter((reply) => String(reply).startsWith("-"))).toEqual([expect.stringMatching(/unknown/)]);
  });
  await server.stop();
  expect(grown).toEqual([]);
});

longTest("a client keeps nothing of past keys, locks, watches and streams but its cache of heads", async () => {
  const grown = await grownIn([STREAM_HEADS], async (name) => {
    const own = kv.prefix(`client:${name}:`);
    const live = await own.live();
    await Promise.all([own.put("a", "1"), own.increment("b"), own.getMany(["a", "c"])]);
    await own.transaction(async (tx) => tx.put("a", `${(await tx.get("a"))?.text()}2`));
    await (await own.lock("lock")).release();
    const stream = own.stream("stream", { ttlMs: 60_000 });
    await stream.add(name);
    for await (const _message of stream.read({ after: 0 })) break;
    await own.deleteMany(["a", "b"]);
    live.close();
  });
  expect(grown).toEqual([]);
  expect((await lastingKeys("client:")).filter((key) => !key.endsWith("stream~head"))).toEqual([]);
});

longTest("a queue that removes its jobs keeps a constant set of keys, and nothing in memory but caches", async () => {
  const { FlowProducer, Queue, QueueEvents, Worker } = withBackend(bullmqBackend(kv));
  const removed = { removeOnComplete: true, removeOnFail: true };
  const queue = new Queue("churn", { ...OPTIONS, defaultJobOptions: removed });
  const [flows, events] = [new FlowProducer(OPTIONS), new QueueEvents("churn", OPTIONS)];
  const worker = new Worker(
    "churn",
    async (job) => {
      await Promise.all([job.log("started"), job.updateProgress(50)]);
      if (job.name === "failing") throw new Error("it fails");
      return job.data as unknown;
    },
    { ...OPTIONS, concurrency: 20, metrics: { maxDataPoints: 1 } },
  );
  await events.waitUntilReady();
  const ended = new Map<string, () => void>();
  events.on("completed", ({ jobId }) => ended.get(jobId)?.());
  // The queue is empty before the worker has the replies for its last jobs.
  let running = 0;
  worker.on("active", () => running++);
  for (const event of ["completed", "failed"] as const) worker.on(event, () => running--);
  const unfinished = async (): Promise<number> =>
    (await queue.getJobCountByTypes("waiting", "active", "delayed")) + running;
  const idle = () => soon(async () => expect(await unfinished()).toBe(0));
  const round = async (name: string): Promise<void> => {
    const done = new Promise<void>((resolve) => ended.set(name, resolve));
    const child = { name: "child", queueName: "churn", data: LARGE, opts: removed };
    await Promise.all([
      queue.add("failing", {}, { attempts: 2, backoff: 1, deduplication: { id: `${name}:a`, ttl: 60_000 } }),
      ...[1, 2].map(() => queue.add("twice", LARGE, { jobId: `${name}-twice`, deduplication: { id: name } })),
      flows.add({ name: "parent", queueName: "churn", opts: { ...removed, jobId: name }, children: [child] }),
    ]);
    await done;
    ended.delete(name);
  };
  const grown = await grownIn(QUEUE_CACHES, round, idle);
  await Promise.all([worker, queue, flows, events].map((each) => each.close()));
  const keys = await lastingKeys("bull:churn");
  expect(keys.filter((key) => !/~(?:id|meta|stalled|metrics\/.*)$/.test(key))).toEqual([]);
  expect(grown).toEqual([]);
});

test("a large value of a call that a queue refuses does not stay", async () => {
  const { FlowProducer, Queue, Worker } = withBackend(bullmqBackend(kv));
  const [flows, opts] = [new FlowProducer(OPTIONS), { parent: { id: "none", queue: "bull:refused" } }];
  const [queue, worker] = [new Queue("refused", OPTIONS), new Worker("refused", null, OPTIONS)];
  await queue.add("job", {}, { removeOnComplete: true });
  const job = await worker.getNextJob("token");
  await expect(job.moveToCompleted(LARGE, "a lost lock")).rejects.toThrow(/lock/i);
  await job.moveToCompleted("small", "token", false);
  await expect(job.updateData(LARGE)).rejects.toThrow(/missing key/i);
  await expect(queue.add("child", LARGE, opts)).rejects.toThrow(/parent/);
  await expect(flows.add({ name: "child", queueName: "refused", data: LARGE, opts })).rejects.toThrow(/parent/);
  await Promise.all([worker.close(), queue.close(), flows.close()]);
  await soon(async () => expect(await lastingKeys("bull:refused~large/")).toEqual([]));
});

longTest("a queue that is obliterated leaves only its counter of ids", async () => {
  const { Queue, Worker } = withBackend(bullmqBackend(kv));
  const grown = await grownIn(QUEUE_CACHES, async (name) => {
    const [queue, worker] = [new Queue(`user-${name}`, OPTIONS), new Worker(`user-${name}`, async () => 1, OPTIONS)];
    await Promise.all([once(worker, "completed"), queue.add("job", {})]);
    await worker.close();
    await queue.obliterate();
    await queue.close();
  });
  const keys = [...(await lastingKeys("bull:user-")), ...(await lastingKeys("bullmq~bull:user-"))];
  expect(keys.filter((key) => !key.endsWith("~id"))).toEqual([]);
  expect(grown).toEqual([]);
});
