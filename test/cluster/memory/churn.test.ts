// Clients and the Redis port under churn: every connection, key, channel, stream and job has a new
// name. Each load of churn.mjs has a process of its own, so its census sees only what it holds.
//
// A census walks the whole heap several times, so those tests are long ones.
import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";
import { withBackend } from "bullmq";
import { afterAll, beforeAll, expect, test } from "vitest";
import { bullmqBackend } from "../../../shared/adapters/bullmq.ts";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { longTest } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";

const OPTIONS = { connection: {} };
/** V8's background compiler holds on to the objects of a function for as long as it takes. */
const FLAGS = ["--expose-gc", "--no-concurrent-recompilation"];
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

beforeAll(async () => {
  cluster = await ClusterProcess.start({ nodes: 1 });
  kv = await connect(cluster.address, PATIENT);
});
afterAll(async () => {
  await kv.close();
  await cluster.close();
});

/**
 * What has grown with the rounds of a load.
 * @param caches The entries of collections whose limit is beyond these rounds.
 */
async function grownIn(load: string, caches: readonly RegExp[]): Promise<string[]> {
  const program = path.join(import.meta.dirname, "churn.mjs");
  const { stdout } = await promisify(execFile)(process.execPath, [...FLAGS, program, load, cluster.address]);
  return (JSON.parse(stdout) as string[]).filter((line) => ![SLOT_MAP, ...caches].some((cache) => cache.test(line)));
}

/** The keys that never expire. */
async function lastingKeys(prefix: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key, expiresAt } of kv.scan({ prefix, values: true })) if (!expiresAt) keys.push(key);
  return keys.toSorted();
}

longTest("the census finds a map that gets an entry in each round, and the promises in it", async () => {
  const grown = await grownIn("leak", []);
  expect(grown).toEqual([expect.stringMatching(/objects of Promise/), expect.stringContaining("220 entries")]);
});

longTest("the Redis port keeps nothing of past connections but its caches of scripts and cursors", async () => {
  expect(await grownIn("redis", [SCRIPTS, SCAN_CURSORS])).toEqual([]);
});

longTest("a client keeps nothing of past keys, locks, watches and streams but its cache of heads", async () => {
  expect(await grownIn("client", [STREAM_HEADS])).toEqual([]);
  expect((await lastingKeys("client:")).filter((key) => !key.endsWith("stream~head"))).toEqual([]);
});

longTest("a queue that removes its jobs keeps a constant set of keys, and nothing in memory but caches", async () => {
  expect(await grownIn("jobs", QUEUE_CACHES)).toEqual([]);
  const keys = await lastingKeys("bull:churn");
  expect(keys.filter((key) => !/~(?:id|meta|stalled|metrics\/.*)$/.test(key))).toEqual([]);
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
  expect(await grownIn("queues", QUEUE_CACHES)).toEqual([]);
  const keys = [...(await lastingKeys("bull:user-")), ...(await lastingKeys("bullmq~bull:user-"))];
  expect(keys.filter((key) => !key.endsWith("~id"))).toEqual([]);
});
