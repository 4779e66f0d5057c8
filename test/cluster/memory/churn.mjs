// Runs one load of churn.test.ts against a cluster, and prints what has grown with its rounds, as
// JSON. The arguments are the name of the load and the address of the cluster.
//
// A census counts work in flight, too. So each load says when it is idle, and has no timer that
// starts work of its own.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as dial } from "node:net";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { withBackend } from "bullmq";
import { RedisServer } from "../../../dist/coordinator/redis/server.js";
import { bullmqBackend } from "../../../dist/shared/adapters/bullmq.js";
import { connect } from "../../../dist/shared/client/client.js";
import { NO_SECURITY } from "../../../dist/shared/net/security.js";
import { grownBy } from "./census.mjs";

/**
 * @typedef {object} Load
 * @property {(name: string) => Promise<unknown>} round
 * @property {() => Promise<unknown>} [idle] Resolves when the work that rounds have left is done.
 * @property {() => Promise<unknown>} [close]
 */

const ROUNDS = 200;
const CONCURRENCY = 10;
const HOUR_MS = 3_600_000;
const OPTIONS = { connection: {} };
const WITHOUT_TIMERS = { ...OPTIONS, lockDuration: HOUR_MS, stalledInterval: HOUR_MS, drainDelay: HOUR_MS / 1_000 };
/** Gets a key of its own in a queue. */
const LARGE = "x".repeat(20_000);

const kv = await connect(process.argv[3], { timeoutMs: 60_000 });
const { FlowProducer, Queue, QueueEvents, Worker } = withBackend(bullmqBackend(kv));

/** @returns {Load} */
function leak() {
  const kept = new Map();
  return { round: async (name) => void kept.set(name, Promise.resolve()) };
}

/** @returns {Promise<Load>} */
async function redis() {
  const server = await RedisServer.start({
    host: "127.0.0.1",
    port: 0,
    kv,
    security: NO_SECURITY,
    blockingPops: true,
    log: () => {},
  });
  const port = Number(server.address.split(":")[1]);
  await kv.putMany([1, 2, 3].map((number) => [`scanned~${number}`, "x"]));
  const send = (commands) => text(dial(port, "127.0.0.1").end(`${commands.replaceAll("; ", "\r\n")}\r\n`));
  const round = async (name) => {
    const replies = await Promise.all([
      send(`CLIENT SETNAME ${name}; SET ${name} 1 EX 60; GET ${name}; ${name}; PUBLISH ${name} 1`),
      send(`SUBSCRIBE ${name}; PSUBSCRIBE ${name}*; PING`),
      send(`WATCH ${name}:w; MULTI; HSET ${name}:h a 1; INCR ${name}:i; EXEC; WATCH ${name}; MULTI`),
      send(`RPUSH ${name}:l 1; HSET ${name}:h b 1; BLPOP ${name}:l 1; BLPOP ${name}:l 0.001`),
      send(`EVAL "return redis.call('incr', KEYS[1]) -- ${name}" 1 ${name}:i; SCAN 0 COUNT 1`),
    ]);
    assert.match(String(replies.join("").match(/^-.*/gm)?.join("\n")), /^-ERR unknown.*$/);
  };
  return { round, close: () => server.stop() };
}

/** @returns {Load} */
function client() {
  const round = async (name) => {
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
  };
  return { round };
}

/** @returns {Promise<Load>} */
async function jobs() {
  const removed = { removeOnComplete: true, removeOnFail: true };
  const queue = new Queue("churn", { ...OPTIONS, defaultJobOptions: removed });
  const flows = new FlowProducer(OPTIONS);
  const events = new QueueEvents("churn", { ...OPTIONS, blockingTimeout: HOUR_MS });
  const work = async (job) => {
    await Promise.all([job.log("started"), job.updateProgress(50)]);
    if (job.name === "failing") throw new Error("it fails");
    return job.data;
  };
  const worker = new Worker("churn", work, { ...WITHOUT_TIMERS, concurrency: 20, metrics: { maxDataPoints: 1 } });
  await events.waitUntilReady();
  const ended = new Map();
  events.on("completed", ({ jobId }) => ended.get(jobId)?.());
  const completed = async (jobId) => {
    await new Promise((resolve) => ended.set(jobId, resolve));
    ended.delete(jobId);
  };
  // The queue is empty before the worker has the replies for its last jobs.
  let running = 0;
  worker.on("active", () => running++);
  for (const event of ["completed", "failed"]) worker.on(event, () => running--);
  const drained = async () => {
    while ((await queue.getJobCountByTypes("waiting", "active", "delayed")) + running > 0) await sleep(10);
  };
  const idle = async () => {
    await drained();
    // Events arrive in order, so after this one the listener has no backlog.
    await Promise.all([completed("last"), queue.add("last", {}, { jobId: "last" })]);
    await drained();
    await queue.backend.queue.swept(); // logs and large values are deleted in the background
  };
  const round = async (name) => {
    const child = { name: "child", queueName: "churn", data: LARGE, opts: removed };
    await Promise.all([
      completed(name),
      queue.add("failing", {}, { attempts: 2, backoff: 1, deduplication: { id: `${name}:a`, ttl: 60_000 } }),
      ...[1, 2].map(() => queue.add("twice", LARGE, { jobId: `${name}-twice`, deduplication: { id: name } })),
      flows.add({ name: "parent", queueName: "churn", opts: { ...removed, jobId: name }, children: [child] }),
    ]);
  };
  return { round, idle, close: () => Promise.all([worker, queue, flows, events].map((each) => each.close())) };
}

/** @returns {Load} */
function queues() {
  const round = async (name) => {
    const queue = new Queue(`user-${name}`, OPTIONS);
    const worker = new Worker(`user-${name}`, async () => 1, WITHOUT_TIMERS);
    await Promise.all([once(worker, "completed"), queue.add("job", {})]);
    await worker.close();
    await queue.obliterate();
    await queue.close();
  };
  return { round };
}

/** @type {Load} */
const load = await { leak, redis, client, jobs, queues }[process.argv[2]]();
let lastNumber = 0;

/** @param {number} rounds */
async function churn(rounds) {
  const lane = async () => {
    for (let count = 0; count < rounds / CONCURRENCY; count++) await load.round(`n${++lastNumber}`);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, lane));
  await load.idle?.();
}

await churn(2 * CONCURRENCY);
console.log(JSON.stringify(await grownBy(0.75 * ROUNDS, () => churn(ROUNDS))));
await load.close?.();
await kv.close();
