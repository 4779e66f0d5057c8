// Calls that a program starts without awaiting the earlier ones take effect in order, as on Redis.
import { EventEmitter, once } from "node:events";
import { type Job, withBackend } from "bullmq";
import fc from "fast-check";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { TestCluster } from "../../coordinator/testing/cluster.ts";
import { bullmqBackend } from "../../shared/adapters/bullmq.ts";
import { nextIteration } from "../../shared/process/timers.ts";
import { LONG } from "../support/long.ts";
import { PATIENT } from "../support/patient.ts";
import type { BullMq } from "./bullmq.ts";
import { startSmallCluster } from "./small-cluster.ts";

const RUNS = { numRuns: LONG ? 30 : 8 };
const OPTIONS = { connection: {} };
/** A large value is stored by a request of its own. */
const PADDING = fc.constantFrom(0, 20_000);

let cluster: TestCluster;
let bull: BullMq;
let queues = 0;

beforeAll(async () => {
  cluster = await startSmallCluster();
  bull = withBackend(bullmqBackend(await cluster.connect(PATIENT)));
});
afterAll(() => cluster.close());

const textOf = (index: number, padding: number): string => String(index).padEnd(padding);

function newQueue(): InstanceType<BullMq["Queue"]> {
  const queue = new bull.Queue(`queue ${++queues}`, OPTIONS);
  onTestFinished(() => queue.close());
  return queue;
}

test("concurrent adds wait in the order of their calls", async () => {
  const add = fc.record({ padding: PADDING, hasId: fc.boolean() });
  const property = fc.asyncProperty(fc.array(add, { minLength: 2, maxLength: 6 }), async (adds) => {
    const queue = newQueue();
    await Promise.all(
      adds.map(({ padding, hasId }, index) =>
        queue.add(String(index), textOf(index, padding), hasId ? { jobId: `job ${index}` } : {}),
      ),
    );
    const waiting = await queue.getJobs(["waiting"], 0, -1, true);
    expect(waiting.map(({ name }) => Number(name))).toEqual([...adds.keys()]);
  });
  await fc.assert(property, RUNS);
});

test("concurrent adds and removes of one id end as if each had been awaited", async () => {
  const call = fc.record({ isAdd: fc.boolean(), padding: PADDING });
  const property = fc.asyncProperty(fc.array(call, { minLength: 2, maxLength: 6 }), async (calls) => {
    const queue = newQueue();
    await queue.add("old", "", { jobId: "one" });
    let expected: string | undefined = "old";
    const running = calls.map(({ isAdd, padding }, index) => {
      expected = isAdd ? (expected ?? String(index)) : undefined;
      return isAdd ? queue.add(String(index), textOf(index, padding), { jobId: "one" }) : queue.remove("one");
    });
    await Promise.all(running);
    expect((await queue.getJob("one"))?.name).toBe(expected);
  });
  await fc.assert(property, RUNS);
});

test("what a processor has not awaited happens in order, before its job ends", async () => {
  const call = fc.record({ kind: fc.constantFrom("log", "clear", "data", "progress"), padding: PADDING });
  const calls = fc.array(call, { minLength: 1, maxLength: 6 });
  const property = fc.asyncProperty(calls, fc.boolean(), async (steps, removeOnComplete) => {
    const queue = newQueue();
    const expected = { logs: [] as number[], data: -1, progress: 0 };
    const start = (job: Job, { kind, padding }: (typeof steps)[number], index: number): Promise<unknown> => {
      if (kind === "log") return (expected.logs.push(index), job.log(textOf(index, padding)));
      if (kind === "clear") return ((expected.logs = []), job.clearLogs());
      expected[kind] = index;
      return kind === "data" ? job.updateData(textOf(index, padding)) : job.updateProgress(index);
    };
    let outcomes = Promise.resolve<PromiseSettledResult<unknown>[]>([]);
    const work = async (job: Job): Promise<void> => {
      outcomes = Promise.allSettled(steps.map((step, index) => start(job, step, index)));
    };
    await queue.add("job", "-1", { jobId: "one", removeOnComplete });
    const worker = new bull.Worker(queue.name, work, OPTIONS);
    onTestFinished(() => worker.close());
    await once(worker, "completed");
    expect((await outcomes).filter(({ status }) => status === "rejected")).toEqual([]);
    if (removeOnComplete) return;
    const [job, { logs }] = [await queue.getJob("one"), await queue.getJobLogs("one")];
    expect({ logs: logs.map(Number), data: Number(job?.data), progress: job?.progress }).toEqual(expected);
  });
  await fc.assert(property, RUNS);
});

type Queue = ReturnType<typeof newQueue>;
type QueueCall = (queue: Queue, index: number, padding: number) => Promise<unknown>;

const nameOf = async (adding: Promise<Job>): Promise<string> => (await adding).name;
/** Writes whose order matters, whichever two of them meet. */
const WRITES = {
  add: (queue, index, padding) => nameOf(queue.add(String(index), textOf(index, padding))),
  addWithId: (queue, index, padding) => nameOf(queue.add(String(index), textOf(index, padding), { jobId: "one" })),
  addDelayed: (queue, index, padding) => nameOf(queue.add(String(index), textOf(index, padding), { delay: 1e9 })),
  remove: (queue) => queue.remove("one"),
  progress: (queue, index) => queue.updateJobProgress("one", index),
  log: (queue, index, padding) => queue.addJobLog("one", textOf(index, padding)).then(() => "logged"),
  drain: (queue) => queue.drain(),
  clean: async (queue) => (await queue.clean(-1e9, 0, "wait")).length,
  promoteAll: (queue) => queue.promoteJobs(),
  pause: (queue) => queue.pause(),
  resume: (queue) => queue.resume(),
  limit: (queue, index) => queue.setGlobalConcurrency(index + 1),
} satisfies Record<string, QueueCall>;
type Step = readonly [keyof typeof WRITES, number];

/** The outcomes of the steps, and what getters see right behind them. */
async function observe(steps: readonly Step[], awaitsEach: boolean): Promise<unknown> {
  const queue = newQueue();
  await queue.add("old", "");
  const outcomes: Promise<unknown>[] = [];
  for (const [index, [name, padding]] of steps.entries()) {
    outcomes.push(WRITES[name](queue, index, padding).catch(() => "rejected"));
    // On Redis, too, the order is that in which the calls have made their way through BullMQ.
    await (awaitsEach ? outcomes.at(-1) : nextIteration());
  }
  return await Promise.all([
    ...outcomes,
    queue.getJobs(["waiting"], 0, -1, true).then((jobs) => jobs.map(({ name }) => name)),
    queue.getDelayedCount(),
    queue.getJob("one").then((job) => [job?.name, job?.progress]),
    queue.getJobLogs("one").then(({ logs }) => logs.map(Number)),
    queue.isPaused(),
    queue.getGlobalConcurrency(),
  ]);
}

test("concurrent calls on a queue end as if each had been awaited", async () => {
  const step = fc.tuple(fc.constantFrom(...(Object.keys(WRITES) as Step[0][])), PADDING);
  const property = fc.asyncProperty(fc.array(step, { minLength: 2, maxLength: 6 }), async (steps) => {
    expect(await observe(steps, false)).toEqual(await observe(steps, true));
  });
  const example = (...names: Step[0][]): [[Step[0], 0 | 20_000][]] => [
    names.map((name, index) => [name, index === 0 ? 20_000 : 0]),
  ];
  const examples = [
    example("addWithId", "progress", "log"),
    example("addWithId", "remove", "addWithId", "add"),
    example("add", "drain", "add"),
    example("addDelayed", "promoteAll", "addDelayed"),
  ];
  await fc.assert(property, { ...RUNS, examples });
});

test("closing a queue waits for its adds, so that the client can close next", async () => {
  const client = await cluster.connect(PATIENT);
  const queue = new (withBackend(bullmqBackend(client)).Queue)("closing", OPTIONS);
  await queue.add("first", "");
  const adds = [0, 20_000, 0].map((padding, index) => queue.add("job", textOf(index, padding)));
  const outcomes = Promise.allSettled(adds);
  await queue.close();
  await client.close();
  expect((await outcomes).map(({ status }) => status)).toEqual(["fulfilled", "fulfilled", "fulfilled"]);
});

test("a worker gets the last job of a rate limit before it learns of the limit", async () => {
  const setup = fc.record({
    concurrency: fc.integer({ min: 2, max: 5 }),
    max: fc.integer({ min: 1, max: 12 }),
    padding: PADDING,
  });
  const property = fc.asyncProperty(setup, async ({ concurrency, max, padding }) => {
    const queue = newQueue();
    await queue.addBulk(Array.from({ length: max + 5 }, (_, index) => ({ name: "job", data: textOf(index, padding) })));
    const limiter = { max, duration: 3_600_000 };
    const gate = new EventEmitter().setMaxListeners(0);
    const opening = setInterval(() => gate.emit("open"), 100); // so that jobs finish in one batch
    const worker = new bull.Worker(queue.name, () => once(gate, "open"), { ...OPTIONS, concurrency, limiter });
    try {
      await expect.poll(() => queue.getJobCounts("completed", "active")).toEqual({ completed: max, active: 0 });
    } finally {
      await worker.close();
      clearInterval(opening);
    }
  });
  const examples = [0, 20_000].map((padding) => [{ concurrency: 4, max: 6, padding }]);
  await fc.assert(property, { ...RUNS, numRuns: LONG ? 15 : examples.length, examples, endOnFailure: true });
});

test("a worker reports a stalled job before it completes that job", async () => {
  const queue = newQueue();
  const rounds = 5;
  const dying = new bull.Worker(queue.name, null, { ...OPTIONS, lockDuration: 1 });
  const worker = new bull.Worker(queue.name, async () => {}, { ...OPTIONS, stalledInterval: 50, autorun: false });
  onTestFinished(() => dying.close());
  onTestFinished(() => worker.close());
  const events: string[] = [];
  worker.on("stalled", (id) => events.push(`stalled ${id}`));
  worker.on("completed", ({ id }) => events.push(`completed ${id}`));
  // The scrub that follows a check has more to read than a job needs time.
  await queue.addBulk(Array.from({ length: 100 }, () => ({ name: "later", data: {}, opts: { delay: 3_600_000 } })));
  for (let round = 0; round < rounds; round++) {
    const { id } = await queue.add("job", {});
    await dying.getNextJob("token");
    if (round === 0) void worker.run();
    else await worker.resume();
    await expect.poll(() => events).toHaveLength(2);
    expect(events.splice(0)).toEqual([`stalled ${id}`, `completed ${id}`]);
    await worker.pause();
  }
});
