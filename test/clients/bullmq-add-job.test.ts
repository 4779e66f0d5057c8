// `addJob` with a `jobId`. bullmq-differential.test.ts compares its jobs and events with
// those of `queue.add` on Redis.
import { withBackend } from "bullmq";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { TestCluster } from "../../coordinator/testing/cluster.ts";
import { addJob, bullmqBackend } from "../../shared/adapters/bullmq.ts";
import type { Atomic, KvClient } from "../../shared/client/client.ts";
import { Transaction } from "../../shared/client/transactions/transaction.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import type { BullMq } from "./bullmq.ts";
import { startSmallCluster } from "./small-cluster.ts";

type Queue = InstanceType<BullMq["Queue"]>;

const OPTIONS = { connection: {} };
const ONCE = { jobId: "once" };

let cluster: TestCluster;
let kv: KvClient;
let other: KvClient;
let queues = 0;

beforeAll(async () => {
  cluster = await startSmallCluster();
  [kv, other] = [await cluster.connect(PATIENT), await cluster.connect(PATIENT)];
});
afterAll(() => cluster.close());

function queueOn(client: KvClient, name = `queue ${++queues}`): Queue {
  const queue = new (withBackend(bullmqBackend(client)).Queue)(name, OPTIONS);
  onTestFinished(() => queue.close());
  return queue;
}

/** The names of the waiting jobs. A job that was added twice has two places in that list. */
async function waiting(queue: Queue): Promise<string[]> {
  const ids = await queue.getRanges(["waiting"], 0, -1, true);
  return await Promise.all(ids.map(async (id) => String((await queue.getJob(id))?.name)));
}

async function eventsOf(queue: Queue): Promise<string[]> {
  const names: string[] = [];
  for await (const entry of kv.scan({ prefix: `${queue.qualifiedName}~event/`, values: true }))
    names.push(...entry.json<{ events: { event: string }[] }>().events.map(({ event }) => event));
  return names;
}

test("a duplicate drops only its own job, also within one transaction", async () => {
  const queue = queueOn(kv);
  await queue.add("stored", {}, ONCE);
  const ids = await kv.transaction((tx) => {
    tx.put("order", "1");
    return [
      addJob(tx, queue, "duplicate", "x".repeat(300_000), ONCE),
      addJob(tx, queue, "first", {}, { jobId: "twice" }),
      addJob(tx, queue, "second", {}, { jobId: "twice" }),
      addJob(tx, queue, "without an id", {}),
    ];
  });
  expect(ids).toEqual(["once", "twice", "twice", expect.any(String)]);
  expect(await waiting(queue)).toEqual(["stored", "first", "without an id"]);
  expect((await kv.get("order"))?.text()).toBe("1");
  expect(await kv.count({ prefix: `${queue.qualifiedName}~large/` })).toEqual({ count: 0 });
});

test("rival transactions and calls of queue.add all succeed, and one of them adds the job", async () => {
  const queue = queueOn(kv);
  const rivals = [kv, other].flatMap((client) => {
    const own = queueOn(client, queue.name);
    const transact = (tx: Transaction): void => {
      tx.increment("rivals");
      addJob(tx, own, "job", {}, ONCE);
    };
    return [...Array.from({ length: 5 }, () => client.transaction(transact)), own.add("job", {}, ONCE)];
  });
  await Promise.all(rivals);
  expect(await waiting(queue)).toEqual(["job"]);
  expect((await kv.get("rivals"))?.text()).toBe("10");
  expect(await eventsOf(queue)).toHaveLength(["added", "waiting"].length + rivals.length - 1);
});

/** Adds a job, and runs `interfere` between the reads and the commit of the first run. */
async function addAround(queue: Queue, interfere: () => Promise<unknown>): Promise<void> {
  let runs = 0;
  await kv.transaction(async (tx) => {
    await tx.get("contended");
    addJob(tx, queue, `run ${++runs}`, {}, ONCE);
    const atomic = Transaction.atomicOf(tx) as Atomic;
    const commit = atomic.commit.bind(atomic);
    if (runs === 1) atomic.commit = (options) => interfere().then(() => commit(options));
  });
}

test("a job that queue.add stores just before the commit wins", async () => {
  const queue = queueOn(kv);
  await addAround(queue, () => queueOn(other, queue.name).add("rival", {}, ONCE));
  expect(await waiting(queue)).toEqual(["rival"]);
});

test("a job that is removed just before the commit is no duplicate", async () => {
  const queue = queueOn(kv);
  await queue.add("removed", {}, ONCE);
  await addAround(queue, () => queue.remove("once"));
  expect(await waiting(queue)).toEqual(["run 2"]);
});

test("a function that runs again adds the job of its last run, and one that throws adds none", async () => {
  const queue = queueOn(kv);
  const failing = kv.transaction((tx) => Promise.reject(new Error(addJob(tx, queue, "failed", {}, ONCE))));
  await expect(failing).rejects.toThrow("once");
  await addAround(queue, () => other.increment("contended"));
  expect(await waiting(queue)).toEqual(["run 2"]);
  expect(await eventsOf(queue)).toEqual(["added", "waiting"]);
});

test("an idle worker gets the job as it was at the call, and a listener its events", async () => {
  const queue = queueOn(kv);
  const { QueueEvents, Worker } = withBackend(bullmqBackend(other));
  const events = new QueueEvents(queue.name, OPTIONS);
  const worker = new Worker(queue.name, async (job) => [job.data, job.opts.backoff], OPTIONS);
  onTestFinished(async () => void (await Promise.all([events.close(), worker.close()])));
  await Promise.all([events.waitUntilReady(), worker.waitUntilReady()]);
  const heard: unknown[] = [];
  events.on("completed", ({ jobId, returnvalue }) => heard.push([jobId, returnvalue]));
  await kv.transaction((tx) => {
    const [data, backoff] = [{ to: "Ann" }, { type: "fixed", delay: 1 }];
    addJob(tx, queue, "job", data, { jobId: "a/b", backoff });
    [data.to, backoff.delay] = ["Bob", 2];
  });
  await until("the job is completed", () => heard.length > 0);
  expect(heard).toEqual([["a/b", [{ to: "Ann" }, { type: "fixed", delay: 1 }]]]);
});

test.for(["0", "0:a:b", "7", "-7", "NaN", "a:b", "a:b:c:d", "x".repeat(1_000), 7])(
  "the odd id %# is refused, as in queue.add",
  async (jobId) => {
    const queue = queueOn(kv);
    const options = { jobId: jobId as string };
    const refusal = await queue.add("job", {}, options).then(String, (error: Error) => error.message);
    await kv.transaction((tx) => {
      const message = expect.stringContaining(typeof jobId === "string" ? refusal : "must be a string");
      expect(() => addJob(tx, queue, "job", {}, options)).toThrow(expect.objectContaining({ message }));
    });
    expect(await waiting(queue)).toEqual([]);
  },
);

test.for([
  { priority: 1.5 },
  { priority: "2" },
  { priority: 2 ** 21 },
  { backoff: { type: "fixed", delay: 1, jitter: 2 } },
])("the options %j are refused, as in queue.add", async (given) => {
  const [queue, options] = [queueOn(kv), given as never];
  const message = await queue.add("job", {}, options).then(String, (error: Error) => error.message);
  const refusal = expect.objectContaining({ code: "BAD_REQUEST", message });
  expect(() => addJob(kv.atomic(), queue, "job", {}, options)).toThrow(refusal);
  const withDefaults = { qualifiedName: queue.qualifiedName, defaultJobOptions: given };
  expect(() => addJob(kv.atomic(), withDefaults, "job", {})).toThrow(refusal);
});

test("an empty or default jobId is none, as in queue.add", async () => {
  const queue = { qualifiedName: queueOn(kv).qualifiedName, defaultJobOptions: ONCE };
  const ids = [undefined, null, ""].map((jobId) => addJob(kv.atomic(), queue, "job", {}, { jobId }));
  expect(new Set([...ids, "once", ""]).size).toBe(5);
});

test("kv.atomic() refuses a jobId, and so does a transaction that has ended", async () => {
  const queue = queueOn(kv);
  expect(() => addJob(kv.atomic(), queue, "job", {}, ONCE)).toThrow("pass the tx of kv.transaction to addJob");
  const ended = await kv.transaction((tx) => tx);
  expect(() => addJob(ended, queue, "job", {}, ONCE)).toThrow("the transaction has ended");
});

test("a joined function that throws after addJob fails the whole transaction", async () => {
  const queue = queueOn(kv);
  const failing = (tx: Transaction): Promise<void> => Promise.reject(new Error(addJob(tx, queue, "job", {}, ONCE)));
  await expect(kv.transaction((tx) => kv.transaction(failing, { tx }).catch(() => {}))).rejects.toThrow("once");
  expect(await waiting(queue)).toEqual([]);
});

test("a live query cannot add a job", async () => {
  const queue = queueOn(kv);
  await expect(kv.watchQuery((tx) => addJob(tx, queue, "job", {}, ONCE)).next()).rejects.toThrow("can only read");
});
