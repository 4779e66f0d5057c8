// What the load process does with BullMQ: it adds jobs, counts them, or works on them. Jobs do
// nothing, and stay in the queue when they are finished, as BullMQ's defaults have it.
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type * as Package from "bullmq";
import type { KvClient } from "../../../shared/client/client.ts";
import type { BullMq, Work } from "../../clients/bullmq.ts";
import { HAS_PACKAGES, load } from "../../clients/packages.ts";
import { openClient, type Target } from "../systems/driver.ts";
import { libraryOf } from "../systems/library.ts";
import type { JobOrder, Measured } from "./load-process.ts";
import { Tally } from "./tally.ts";

type Notify = (moment: "measuring" | "measuredUntil") => void;

const QUEUE = "mail";
const DATA = { to: "ann@example.com", subject: "Welcome", template: "welcome-mail", language: "en" };
/** Lets the worker fall asleep again. */
const IDLE_MS = 10;

export async function measureJobs(order: JobOrder, notify: Notify): Promise<Measured> {
  const [producer, consumer] = [await open(order.target), await open(order.target)];
  try {
    if (order.work === "add") return await add(producer, order, notify);
    if (order.work === "count") return await count(producer, order, notify);
    if (order.work === "share") return await share(consumer, order, notify);
    return order.work === "finish"
      ? await finish(consumer, order, notify)
      : await start(producer, consumer, order, notify);
  } finally {
    await Promise.all([producer.close(), consumer.close()]);
  }
}

/** BullMQ with connections of its own, as another process would have it. */
interface Side {
  readonly bull: BullMq;
  readonly connection: object;
  /** Of Holdfast. */
  readonly kv?: KvClient;
  close(): Promise<void>;
}

export async function loadBullMq(): Promise<typeof Package> {
  // That copy is installed beside ioredis and pg, which BullMQ needs for the other stores.
  return HAS_PACKAGES ? load<typeof Package>("bullmq") : await import("bullmq");
}

async function open(target: Target): Promise<Side> {
  const { store, address, build } = target;
  const bullmq = await loadBullMq();
  if (store === "holdfast" || store === "embedded") {
    const { bullmqBackend } = await libraryOf("./bullmq", build);
    const kv = await openClient(target);
    return { bull: bullmq.withBackend(bullmqBackend(kv)), connection: {}, kv, close: () => kv.close() };
  }
  const [host, port] = address.split(":");
  const connection = { host, port: Number(port) };
  const close = async (): Promise<void> => {}; // queues and workers close their own connections
  if (store === "redis") return { bull: bullmq, connection, close };
  const bull = bullmq.withBackend(bullmq.createPostgresBackend) as BullMq;
  return { bull, connection: { ...connection, user: "postgres", migrate: true }, close };
}

async function add({ bull, connection }: Side, order: JobOrder, notify: Notify): Promise<Measured> {
  const queue = new bull.Queue(QUEUE, { connection });
  await queue.waitUntilReady();
  const tally = new Tally();
  const { atOnce, jobs = Infinity, ms = Infinity } = order;
  notify("measuring");
  const beganAtMs = performance.now();
  let left = jobs;
  const caller = async (): Promise<void> => {
    for (let nowMs = beganAtMs; nowMs - beganAtMs < ms && left-- > 0; nowMs = performance.now()) {
      await queue.add("welcome", DATA);
      tally.done(performance.now() - nowMs);
    }
  };
  await Promise.all(Array.from({ length: atOnce }, caller));
  const measured = tally.measured((performance.now() - beganAtMs) / 1_000);
  notify("measuredUntil");
  await queue.close();
  return measured;
}

async function count({ bull, connection }: Side, { jobs }: JobOrder, notify: Notify): Promise<Measured> {
  const queue = new bull.Queue(QUEUE, { connection });
  await queue.waitUntilReady();
  const tally = new Tally();
  notify("measuring");
  const beganAtMs = performance.now();
  const found = await queue.getWaitingCount();
  const tookMs = performance.now() - beganAtMs;
  notify("measuredUntil");
  // A worker finishes some more jobs while it closes.
  const started = await queue.getJobCountByTypes("active", "completed");
  await queue.close();
  if (found + started !== jobs) throw new Error(`${found} jobs wait and ${started} have started, of ${jobs}`);
  tally.done(tookMs);
  return tally.measured(tookMs / 1_000);
}

/** The latencies are those from the start of a job until the worker emits `completed`. */
async function finish({ bull, connection }: Side, { atOnce, jobs = 0 }: JobOrder, notify: Notify): Promise<Measured> {
  const startedAtMs = new Map<string | undefined, number>();
  const work: Work = async ({ id }) => void startedAtMs.set(id, performance.now());
  const worker = new bull.Worker(QUEUE, work, { connection, concurrency: atOnce, autorun: false });
  await worker.waitUntilReady();
  const tally = new Tally();
  notify("measuring");
  const beganAtMs = performance.now();
  let left = jobs;
  const measured = await new Promise<Measured>((resolve, reject) => {
    worker.on("completed", ({ id }) => {
      tally.done(performance.now() - (startedAtMs.get(id) ?? 0));
      if (--left === 0) resolve(tally.measured((performance.now() - beganAtMs) / 1_000));
    });
    worker.run().catch(reject);
  });
  notify("measuredUntil");
  await worker.close();
  return measured;
}

/** Measures from the first completed job on: before it, a worker claims its jobs one by one. */
async function share({ bull, connection, kv }: Side, { atOnce, ms }: JobOrder, notify: Notify): Promise<Measured> {
  const worker = new bull.Worker(QUEUE, async () => {}, { connection, concurrency: atOnce });
  await once(worker, "completed");
  const tally = new Tally();
  const commits = kv && countCommits(kv);
  worker.on("completed", () => tally.done(0));
  notify("measuring");
  const beganAtMs = performance.now();
  await sleep(ms);
  const measured = tally.measured((performance.now() - beganAtMs) / 1_000);
  const counted = commits && { commits: { ...commits } };
  notify("measuredUntil");
  await worker.close();
  return { ...measured, ...counted };
}

/** Counts the transactions of a client from now on. */
function countCommits(kv: KvClient): NonNullable<Measured["commits"]> {
  const commits = { all: 0, refused: 0 };
  const begin = kv.atomic.bind(kv);
  kv.atomic = () => {
    const atomic = begin();
    const commit = atomic.commit.bind(atomic);
    atomic.commit = (options) => {
      commits.all++;
      const committed = commit(options);
      committed.catch(() => commits.refused++);
      return committed;
    };
    return atomic;
  };
  return commits;
}

/** The pauses between the jobs do not count. */
async function start(producer: Side, consumer: Side, { ms = 0 }: JobOrder, notify: Notify): Promise<Measured> {
  let started = (): void => {};
  const queue = new producer.bull.Queue(QUEUE, { connection: producer.connection });
  const worker = new consumer.bull.Worker(QUEUE, async () => started(), { connection: consumer.connection });
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  const tally = new Tally();
  let allMs = 0;
  notify("measuring");
  for (const endAtMs = performance.now() + ms; performance.now() < endAtMs;) {
    await sleep(IDLE_MS);
    const beganAtMs = performance.now();
    const starting = new Promise<number>((resolve) => (started = () => resolve(performance.now() - beganAtMs)));
    const [tookMs] = await Promise.all([starting, queue.add("welcome", DATA)]);
    tally.done(tookMs);
    allMs += tookMs;
  }
  notify("measuredUntil");
  await Promise.all([worker.close(), queue.close()]);
  return tally.measured(allMs / 1_000);
}
