// BullMQ at the size limits, and with options on which Redis's scripts fail. The comparison with
// Redis (bullmq-differential.test.ts) stays within both.
import {
  type FlowJob,
  type FlowProducer,
  type Job,
  type Queue,
  type QueueEvents,
  withBackend,
  type Worker,
} from "bullmq";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { startCluster, type TestCluster } from "../support/test-cluster.ts";
import { addJob, bullmqBackend } from "../../shared/adapters/bullmq.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";
import type { BullMq, Closable } from "./bullmq.ts";

const OPTIONS = { connection: {} };
const TOKEN = "token";
const KIB = 1024;
const HOUR_MS = 3_600_000;
/** A delay that is over already. */
const DUE = { delay: 1, timestamp: 1 };

let cluster: TestCluster;
let kv: KvClient;
let bull: BullMq;
let flows: FlowProducer;
const open: Closable[] = [];

beforeAll(async () => {
  cluster = await startCluster({ nodes: 1 });
  kv = await cluster.connect(PATIENT);
  bull = withBackend(bullmqBackend(kv));
  flows = new bull.FlowProducer(OPTIONS) as FlowProducer;
});
afterAll(async () => {
  await Promise.all([flows, ...open].map((part) => part.close(true)));
  await cluster.close();
});

function start(name: string): { queue: Queue; take: () => Promise<Job> } {
  const queue = new bull.Queue(name, OPTIONS) as Queue;
  const worker = new bull.Worker(name, null, { ...OPTIONS, lockDuration: HOUR_MS }) as Worker;
  open.push(queue, worker);
  return { queue, take: async () => (await worker.getNextJob(TOKEN, { block: false })) as Job };
}

async function largeKeys(name: string): Promise<readonly string[]> {
  return (await kv.scanPage({ prefix: `bull:${name}~large/` })).keys;
}

test.each([20, 25])("%i due jobs start although they exceed a transaction together", async (count) => {
  const opts = { ...DUE, note: "x".repeat(120 * KIB) };
  const { queue, take } = start(`due${count}`);
  await queue.add("running", {});
  const running = await take();
  await queue.addBulk(Array.from({ length: count }, () => ({ name: "due", data: "x".repeat(14_000), opts })));
  expect(await running.moveToCompleted("done", TOKEN)).toMatchObject([{ name: "due" }, expect.any(String), 0, 0]);
  expect(await queue.getJobCounts("waiting", "delayed")).toEqual({ waiting: count - 1, delayed: 0 });
});

test("a child and its parent at every limit can fail, be retried and complete", async () => {
  const { queue, take } = start("full");
  const node = { queueName: "full", data: "x".repeat(16_000) };
  const opts = { attempts: 2, ignoreDependencyOnFailure: true };
  const { job, children } = await flows.add({ ...node, name: "parent", children: [{ ...node, name: "child", opts }] });
  const child = children?.[0]?.job as Job;
  for (const each of [job, child]) await each.updateProgress('"'.repeat(127 * KIB));
  await child.log("x".repeat(1_000 * KIB));

  const error = new Error("\u0001".repeat(10_000));
  await (await take()).moveToFailed(error, TOKEN, true);
  expect(await (await take()).moveToFailed(error, TOKEN, true)).toMatchObject([{ name: "parent" }, job.id, 0, 0]);
  expect((await queue.getJob(child.id as string))?.failedReason).toBe(error.message);
  await child.retry();
  await (await take()).moveToCompleted("y".repeat(16_000), TOKEN);
  expect(Object.values(await job.getChildrenValues())).toEqual(["y".repeat(16_000)]);
  await (await queue.getJob(job.id as string))?.moveToCompleted("z".repeat(16_000), TOKEN, false);
  expect(await Promise.all([job.getState(), child.getState()])).toEqual(["completed", "completed"]);
});

test("a name, options or progress beyond the limit are refused, and change nothing", async () => {
  const { queue } = start("refused");
  const long = "日".repeat(86 * KIB);
  const message = "at most 256 KiB together";
  const job = await queue.add("job", {});
  await expect(queue.add(long, {})).rejects.toThrow(message);
  await expect(queue.upsertJobScheduler("s", { every: HOUR_MS }, { name: long })).rejects.toThrow(message);
  await expect(job.updateProgress(long)).rejects.toThrow(message);
  expect(() => addJob(kv.atomic(), queue, long, {})).toThrow(message);
  expect(await queue.getJobs()).toMatchObject([{ name: "job", progress: 0 }]);
});

test.each([255, 1_023])("a job from a transaction, with %i KiB of data, can fail and complete", async (kib) => {
  const { queue, take } = start(`wide${kib}`);
  const data = { text: "x".repeat(kib * KIB), list: [null, 1e21] };
  const atomic = kv.atomic();
  const options = { attempts: 2, note: "x".repeat(255 * KIB) };
  addJob(atomic, queue, "job", data, options);
  await atomic.commit();
  await (await take()).moveToFailed(new Error("\u0001".repeat(10_000)), TOKEN, false);
  const job = await take();
  expect(job.data).toEqual(data);
  await job.updateProgress(50);
  await job.moveToCompleted("y".repeat(16_000), TOKEN);
  expect(await job.getState()).toBe("completed");
  await job.remove();
  await expect.poll(() => largeKeys(queue.name), { timeout: 30_000 }).toEqual([]);
});

test("concurrent adds share commits of at most 256 KiB", async () => {
  const { queue } = start("batches");
  await queue.addBulk(Array.from({ length: 60 }, () => ({ name: "job", data: "x".repeat(15 * KIB) })));
  const jobsByCommit = new Map<string, number>();
  for await (const { version } of kv.scan({ prefix: "bull:batches~job/", values: true }))
    jobsByCommit.set(version, (jobsByCommit.get(version) ?? 0) + 1);
  expect(Math.max(...jobsByCommit.values())).toSatisfy((jobs: number) => jobs > 1 && jobs * 15 <= 256);
});

test("the next block of ids is reserved before an add needs it", async () => {
  const { queue } = start("blocks");
  const add = (count: number) => queue.addBulk(Array.from({ length: count }, () => ({ name: "job", data: {} })));
  await add(400);
  await expect.poll(() => kv.get("bull:blocks~ids/1000"), { timeout: 30_000 }).not.toBeNull();
  expect((await add(200)).map(({ id }) => Number(id))).toEqual(Array.from({ length: 200 }, (_, at) => 401 + at));
});

test("the last job of a scheduler cannot be removed, also while it runs", async () => {
  const { queue, take } = start("limited");
  await queue.upsertJobScheduler("s", { every: HOUR_MS, limit: 1 });
  await expect(queue.remove(String((await take()).id))).rejects.toThrow("belongs to a job scheduler");
});

test("the job of a scheduler whose large data is gone does not run", async () => {
  const { queue, take } = start("bereft");
  await queue.upsertJobScheduler("s", { every: HOUR_MS }, { data: "x".repeat(200 * KIB) });
  const template = (await kv.get("bull:bereft~scheduler/s"))?.json<{ largeData: string }>();
  await kv.delete(`bull:bereft~large/${template?.largeData}`);
  await (await take()).moveToCompleted("done", TOKEN, false);
  const [next] = await queue.getDelayed();
  expect(next?.data).toBeNull();
  await next?.promote();
  expect(await take()).toBeUndefined();
});

test.each([
  ["long ids", { jobId: "p".repeat(600) }, { jobId: "c".repeat(600) }, "its parent's is 201 bytes too long"],
  ["an id that grows when it is escaped", { jobId: "日".repeat(120) }, {}, "bytes too long"],
  ["a large parent", { note: "x".repeat(257 * KIB) }, {}, "have at most 256 KiB"],
  ["a large child", {}, { note: "x".repeat(257 * KIB) }, "have at most 256 KiB"],
])("a flow with %s is refused, and leaves nothing", async (_what, opts: object, childOpts: object, message) => {
  const { queue } = start("ids");
  const node = { name: "job", queueName: "ids" };
  await expect(flows.add({ ...node, opts, children: [{ ...node, opts: childOpts }] })).rejects.toThrow(message);
  expect(await queue.getJobs()).toEqual([]);
  expect((await kv.scanPage({ prefix: "bull:~flow/" })).keys).toEqual([]);
});

test("the prefix of the client counts towards the size of a flow's keys", async () => {
  const prefixed = kv.prefix("p".repeat(400));
  const { FlowProducer: Producer }: BullMq = withBackend(bullmqBackend(prefixed));
  const producer = new Producer(OPTIONS) as FlowProducer;
  open.push(producer);
  const node = (jobId: string) => ({ name: "job", queueName: "ids", opts: { jobId } });
  const flow = { ...node("p".repeat(350)), children: [node("c".repeat(350))] };
  await expect(producer.add(flow)).rejects.toThrow("its parent's is 101 bytes too long");
  expect((await prefixed.scanPage({ prefix: "bull:ids~job/" })).keys).toEqual([]);
});

test("a job whose escaped id is longer than a key has no log and no children, and can be removed", async () => {
  const { queue } = start("escaped");
  const node = { name: "job", queueName: "escaped" };
  const jobId = "日".repeat(200);
  const { job: parent, children } = await flows.add({ ...node, children: [{ ...node, opts: { jobId } }] });
  expect(await queue.getJobLogs(jobId)).toEqual({ logs: [], count: 0 });
  expect(await children?.[0]?.job.getChildrenValues()).toEqual({});
  await parent.remove();
  expect(await queue.getJobs()).toEqual([]);
});

test("a rate limit can last for longer than any key lives", async () => {
  const { queue, take } = start("once");
  await queue.setGlobalRateLimit(1, 200_000 * HOUR_MS);
  await queue.addBulk(["first", "second"].map((name) => ({ name, data: {} })));
  expect((await take()).name).toBe("first");
  expect(await take()).toBeUndefined();
});

test("ids of a deduplication and of a scheduler that are too long are named", async () => {
  const { queue } = start("named");
  const id = "x".repeat(1_100);
  await expect(queue.add("job", {}, { deduplication: { id } })).rejects.toThrow("the deduplication id is");
  await expect(queue.upsertJobScheduler(id, { every: HOUR_MS })).rejects.toThrow("the id of a scheduler is");
});

test("lifo does not overtake jobs of the same priority", async () => {
  const { queue, take } = start("lifo");
  await queue.add("first", {}, { priority: 1 });
  await queue.add("second", {}, { priority: 1, lifo: true });
  expect((await take()).name).toBe("first");
});

test("a deduplication id can be held for longer than any key lives", async () => {
  const { queue } = start("forever");
  const opts = { deduplication: { id: "once", ttl: 200_000 * HOUR_MS } };
  const { id } = await queue.add("job", {}, opts);
  expect(await queue.add("job", {}, opts)).toMatchObject({ id });
});

test.each([100, 200, 1_000])("each job of a scheduler gets its %i KiB of data, and none stays behind", async (kib) => {
  const { queue, take } = start(`scheduled${kib}`);
  const data = "x".repeat(kib * KIB);
  const template = { data, opts: { removeOnComplete: true } };
  await queue.upsertJobScheduler("s", { every: HOUR_MS }, { ...template, data: `${data}old` });
  await queue.upsertJobScheduler("s", { every: HOUR_MS }, template);
  for (let run = 0; run < 2; run++) {
    await queue.promoteJobs();
    const job = await take();
    expect(job.data).toBe(data);
    await job.moveToCompleted(1, TOKEN, false);
  }
  expect((await queue.getJobScheduler("s"))?.template?.data).toBe(data);
  await queue.removeJobScheduler("s");
  await expect.poll(() => largeKeys(queue.name)).toEqual([]);
});

test("drain removes a chain of parents that is longer than a transaction", async () => {
  const { queue } = start("chain");
  let chain: FlowJob = { name: "leaf", queueName: "chain" };
  for (let level = 0; level < 50; level++) chain = { name: "parent", queueName: "chain", children: [chain] };
  await flows.add(chain);
  await queue.drain();
  expect(await queue.count()).toBe(0);
});

test("the large data of a deduplicated job does not stay behind", async () => {
  const { queue } = start("twice");
  for (const data of ["small", "x".repeat(20_000)]) await queue.add("job", data, { deduplication: { id: "same" } });
  await expect.poll(() => largeKeys("twice")).toEqual([]);
});

test("a negative priority ranks between 0 and 1", async () => {
  const { queue, take } = start("negative");
  for (const priority of [1, -1, -2, 0]) await queue.add("job", {}, { priority });
  expect(await queue.getJobCounts("waiting", "prioritized")).toEqual({ waiting: 1, prioritized: 3 });
  for (const priority of [0, -2, -1, 1]) expect(await take()).toMatchObject({ priority });
});

test("text and null have their plain meaning, also where Redis fails on them", async () => {
  const { queue, take } = start("text");
  const deduplication = { id: "same", ttl: String(HOUR_MS) };
  const all = [{ removeOnComplete: null, deduplication }, { removeOnComplete: { count: "1" } }];
  const ids = [];
  for (const opts of all) {
    ids.push((await queue.add("job", {}, opts as never)).id);
    await (await take()).moveToCompleted(1, TOKEN, false);
  }
  expect(await queue.getRanges(["completed"], 0, -1)).toEqual([ids[1]]);
  expect(await queue.getDeduplicationJobId("same")).toBe(ids[0]);
});

test("a log line from another process does not change the order of jobs", async () => {
  const { queue, take } = start("ordered");
  const other = new (withBackend(bullmqBackend(await cluster.connect(PATIENT))).Queue)("ordered", OPTIONS);
  open.push(other);
  const jobs = await queue.addBulk(Array.from({ length: 12 }, () => ({ name: "job", data: {} })));
  for (const { id = "" } of jobs) {
    await other.addJobLog(id, "seen");
    expect(await take()).toMatchObject({ id });
  }
});

test("a child with continueParentOnFailure releases its parent early only if it fails", async () => {
  const { take } = start("early");
  const child = { name: "child", queueName: "early", opts: { continueParentOnFailure: true } };
  const { job } = await flows.add({ name: "parent", queueName: "early", children: [child, child, child] });
  await (await take()).moveToCompleted(1, TOKEN, false);
  expect(await job.getState()).toBe("waiting-children");
  await (await take()).moveToFailed(new Error("no"), TOKEN);
  expect(await job.getState()).toBe("waiting");
});

test("lines that are logged at once beyond keepLogs are each deleted once", async () => {
  const { queue } = start("chatty");
  const job = await queue.add("job", {}, { keepLogs: 2 });
  const lines = Array.from({ length: 100 }, (_, index) => `line ${index}`);
  using deleteMany = vi.spyOn(kv, "deleteMany");
  await Promise.all(lines.map((line) => job.log(line)));
  expect(await queue.getJobLogs(job.id as string)).toEqual({ logs: lines.slice(-2), count: 2 });
  expect(deleteMany.mock.calls.flatMap(([keys]) => [...keys])).toHaveLength(lines.length - 2);
});

/** Counts how many gets of such keys run at once, at most. */
function spyOnGets(part: string): Disposable & { most: number } {
  const get = kv.get.bind(kv);
  let running = 0;
  const spy = vi.spyOn(kv, "get").mockImplementation(async (key, options) => {
    const weight = Number(key.includes(part));
    counter.most = Math.max(counter.most, (running += weight));
    return await get(key, options).finally(() => (running -= weight));
  });
  const counter = { most: 0, [Symbol.dispose]: () => spy.mockRestore() };
  return counter;
}

test("a listener that catches up fetches a few large results at a time, and gets all in order", async () => {
  const { queue, take } = start("results");
  const results = Array.from({ length: 20 }, (_, index) => String(index).padEnd(20 * KIB));
  for (const result of results) {
    await queue.add("job", {});
    await (await take()).moveToCompleted(result, TOKEN, false);
  }
  using gets = spyOnGets("results~large/");
  const events = new bull.QueueEvents("results", { ...OPTIONS, lastEventId: "0" }) as QueueEvents;
  open.push(events);
  const received: string[] = [];
  await new Promise<void>((resolve) =>
    events.on("completed", ({ returnvalue }) => received.push(returnvalue) === results.length && resolve()),
  );
  expect(received).toEqual(results);
  expect(gets.most).toBe(8);
});

test("getMetrics reads its minutes concurrently", async () => {
  const { queue } = start("busy");
  const minutes = Array.from({ length: 100 }, (_, minute) => minute);
  await kv.putJson("bull:busy~metrics/completed/since", { minute: 0, pointsMax: 100 });
  await kv.putMany(minutes.map((at) => [`bull:busy~metrics/completed/${String(at).padStart(10, "0")}`, String(at)]));
  using gets = spyOnGets("busy~metrics/");
  expect((await queue.getMetrics("completed", 0, 2)).data).toEqual([98, 97, 96]);
  expect(gets.most).toBe(minutes.length);
});
