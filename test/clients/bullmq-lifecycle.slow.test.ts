// What the BullMQ backend must not keep in one process: unfinished flows, retention, the time, and
// failures. bullmq-kills.test.ts combines such faults with real processes.
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { withBackend } from "bullmq";
import fc from "fast-check";
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import type { TestCluster } from "../../coordinator/testing/cluster.ts";
import { addJob, bullmqBackend } from "../../shared/adapters/bullmq.ts";
import { resumeFlows } from "../../shared/adapters/bullmq/operations/flow-steps.ts";
import { unreachable } from "../../shared/adapters/bullmq/store/connection.ts";
import { QueueRegistry } from "../../shared/adapters/bullmq/store/queue-state.ts";
import { orderAt } from "../../shared/adapters/bullmq/store/schema.ts";
import { Tx } from "../../shared/adapters/bullmq/store/transaction.ts";
import { storageDriver } from "../../shared/adapters/unstorage.ts";
import type { KvClient, Watch } from "../../shared/client/client.ts";
import { LeaderFinder } from "../../shared/client/connection/leader-finder.ts";
import { KvError } from "../../shared/errors.ts";
import { toArray } from "../support/to-array.ts";
import { LONG } from "../support/long.ts";
import { PATIENT } from "../support/patient.ts";
import type { Closable } from "./bullmq.ts";
import { startSmallCluster } from "./small-cluster.ts";

const OPTIONS = { connection: {} };
const HOUR_MS = 3_600_000;
const JOB = { name: "job", data: "{}", opts: {}, timestamp: 0 };
const WORKER = { withBlockingConnection: true };

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startSmallCluster();
  kv = await newClient();
});
afterEach(() => void vi.restoreAllMocks());
afterAll(() => cluster.close());

/** The backend shares its state by client, so each client stands for a process. */
function newClient(): Promise<KvClient> {
  return cluster.connect(PATIENT);
}

function closedLater<Part extends Pick<Closable, "close">>(part: Part): Part {
  onTestFinished(() => part.close());
  return part;
}

async function keysOf(prefix: string): Promise<string[]> {
  return await toArray(kv.scan({ prefix }));
}

/** Lets a worker look for abandoned flows, as if they were old. */
async function resumeLater(queueKey: string): Promise<void> {
  const registry = new QueueRegistry(Promise.resolve(kv));
  await resumeFlows(
    registry.queue(queueKey),
    () => false,
    () => true,
  );
}

/** From this write on, the client fails for good, as if its process had died. */
function dieAt(client: KvClient, writes: number): void {
  let left = writes;
  const count = (): void => {
    if (--left < 0) throw new Error("the producer is dead");
  };
  const [put, atomic] = [client.put.bind(client), client.atomic.bind(client)];
  client.put = async (...given) => (count(), await put(...given));
  client.atomic = () => (count(), atomic());
}

/** The client's next watch fails once it is established, as after a very long disconnect. */
function expireNextWatch(client: KvClient): () => void {
  const watch = client.watch.bind(client);
  let expire = (): void => {};
  vi.spyOn(client, "watch").mockImplementationOnce((options) => {
    const real = watch(options);
    expire = () => real.close();
    async function* changes() {
      yield* real;
      throw new KvError("CURSOR_EXPIRED", "this cursor is too old");
    }
    return { ready: real.ready, [Symbol.asyncIterator]: changes } as unknown as Watch;
  });
  return () => expire();
}

test("a flow is added entirely or not at all, wherever its producer dies", async () => {
  const text = fc
    .tuple(fc.constantFrom("x", '"', "\u0001", "語", "😀"), fc.constantFrom(0, 0, 1_000, 2_700, 5_400))
    .map(([character, count]) => character.repeat(count));
  const shape = fc.record({
    parents: fc.constantFrom(1, 2, 12),
    children: fc.constantFrom(1, 2, 24),
    queues: fc.constantFrom(1, 30),
    parentText: text,
    childText: text,
    writes: fc.option(fc.nat(20), { freq: 3 }),
  });
  let run = 0;
  const property = fc.asyncProperty(shape, async ({ parents, children, queues, parentText, childText, writes }) => {
    fc.pre(parents * children < 100);
    const prefix = `flow${run++}`;
    const client = await newClient();
    if (writes !== null) dieAt(client, writes);
    let count = 0;
    const node = (data: string) => ({ name: "node", queueName: `q${count++ % queues}`, data });
    const parent = () => ({ ...node(parentText), children: Array.from({ length: children }, () => node(childText)) });
    const flow = { ...node(""), children: Array.from({ length: parents }, parent) };
    const producer = new (withBackend(bullmqBackend(client)).FlowProducer)({ ...OPTIONS, prefix });
    const error = await producer.add(flow).then(
      () => undefined,
      ({ message }: Error) => message,
    );
    await client.close();
    await resumeLater(`${prefix}:other`);

    const records = [];
    for (let queue = 0; queue < Math.min(queues, count); queue++)
      for await (const entry of kv.scan({ prefix: `${prefix}:q${queue}~job/`, values: true }))
        records.push(entry.json<{ isHeld?: true; pending?: number }>());
    expect(error).toBeOneOf([undefined, ...(writes === null ? [] : ["the producer is dead"])]);
    expect(records.length).toBeOneOf(error === undefined ? [count] : [0, count]);
    expect(records.filter(({ isHeld }) => isHeld)).toEqual([]);
    expect(records.reduce((sum, { pending = 0 }) => sum + pending, 0)).toBe(Math.max(0, records.length - 1));
    expect(await keysOf(`${prefix}:~flow/`)).toEqual([]);
    expect(await kv.get(`bullmq~${prefix}:`)).toBeNull();
  });
  await fc.assert(property, { numRuns: LONG ? 30 : 8 });
});

test("a flow with a job that fits into no transaction is refused before its first write", async () => {
  const producer = new (withBackend(bullmqBackend(kv)).FlowProducer)({ ...OPTIONS, prefix: "huge" });
  const children = Array.from({ length: 40 }, (_, at) => ({ name: "語".repeat(at < 39 ? 1 : 90_000), queueName: "q" }));
  await expect(producer.add({ name: "root", queueName: "q", children })).rejects.toThrow("nothing was changed");
  expect([...(await keysOf("huge:q~job/")), ...(await keysOf("huge:~flow/"))]).toEqual([]);
});

test("a worker finishes the steps that a producer of release 0.3.0 has left, though one is missing", async () => {
  const name = `legacy:~flow/${orderAt(Date.now())}/dead/`;
  for (const id of ["1", "3"]) await kv.putJson(`${name}00000${id}`, { add: [{ id, job: JOB, queueKey: "legacy:q" }] });
  await resumeLater("legacy:q");
  expect(await keysOf("legacy:q~job/")).toEqual(["legacy:q~job/1", "legacy:q~job/3"]);
  expect(await keysOf("legacy:~flow/")).toEqual([]);
});

async function finishOne(backend: ReturnType<ReturnType<typeof bullmqBackend>>, keep: object | false = false) {
  const [, id] = (await backend.moveToActive("token")) as [unknown, string];
  return await backend.moveToCompleted({ id, opts: {} }, 1, keep, "token", false);
}

test("workers that finish one job each apply the retention by count", async () => {
  const queue = bullmqBackend(kv)("count", {});
  await queue.addJobs(Array.from({ length: 13 }, () => ({ job: JOB, jobId: "" })));
  for (let job = 0; job < 13; job++) await finishOne(bullmqBackend(kv)("count", {}), { count: 11 });
  expect(await queue.getCounts(["completed"])).toEqual([11]);
});

test("the retention by age does not wait for a tenth of the count", async () => {
  const backend = bullmqBackend(kv)("age", {});
  for (const id of ["old", "new"]) await backend.addJob(JOB, id);
  const { finishedOn } = await finishOne(backend, { age: 0.05, count: 1_000 });
  await expect.poll(() => Date.now()).toBeGreaterThan(finishedOn + 50);
  await finishOne(backend, { age: 0.05, count: 1_000 });
  expect(await backend.getRanges(["completed"], 0, -1)).toEqual([["new"]]);
});

async function eventsOf(queueKey: string): Promise<string[]> {
  const names: string[] = [];
  for await (const entry of kv.scan({ prefix: `${queueKey}~event/`, values: true }))
    names.push(...entry.json<{ events: { event: string }[] }>().events.map(({ event }) => event));
  return names;
}

test("a queue is not drained while another process runs a job", async () => {
  const one = closedLater(bullmqBackend(kv)("drained", {}, WORKER));
  const other = bullmqBackend(await newClient())("drained", {}, WORKER);
  for (const id of ["a", "b"]) await one.addJob(JOB, id);
  await one.moveToActive("token");
  await finishOne(other);
  await other.close(); // waits for its second look
  expect(await eventsOf("bull:drained")).not.toContain("drained");
  await one.moveToCompleted({ id: "a", opts: {} }, 1, false, "token", true);
  expect(await eventsOf("bull:drained")).toContain("drained");

  const scans = vi.spyOn(kv, "scan");
  await one.addJob(JOB, "c");
  await finishOne(one);
  expect(scans.mock.calls.filter(([options]) => options?.prefix?.endsWith("~active/"))).toEqual([]);
});

test.each([HOUR_MS, -HOUR_MS])("a clock that is off by %i ms changes no stored time", async (skewMs) => {
  const now = Date.now.bind(Date);
  const skewed = vi.spyOn(Date, "now").mockImplementation(() => now() + skewMs);
  const name = `clock${skewMs}`;
  const bull = withBackend(bullmqBackend(await newClient()));
  const queue = closedLater(new bull.Queue(name, OPTIONS));
  const worker = closedLater(new bull.Worker(name, null, OPTIONS));
  const expectIn = (timeMs: unknown, fromNowMs: number): void =>
    expect(Math.abs(Number(timeMs) - now() - fromNowMs)).toBeLessThan(HOUR_MS / 6);
  const dueTimes = async (): Promise<unknown[]> =>
    (await keysOf(`bull:${name}~delayed/`)).map((key) => key.split("/")[1]);

  await queue.add("later", {}, { delay: 2 * HOUR_MS, deduplication: { id: "x", ttl: HOUR_MS } });
  expectIn((await dueTimes())[0], 2 * HOUR_MS);
  expectIn((await kv.get(`bull:${name}~unique/x`))?.json<{ until: number }>().until, HOUR_MS);

  await queue.add("now", {}, { jobId: "now" });
  const job = await worker.getNextJob("token");
  expectIn(job.processedOn, skewMs); // BullMQ extends a lock by this time
  const [lockKey = ""] = await keysOf(`bull:${name}~active/`);
  expectIn((await kv.get(lockKey))?.json<{ now: { until: number } }>().now.until, 0);

  const adding = queue.add("during the jump", {}, { delay: 8 * HOUR_MS });
  skewed.mockImplementation(() => now() - skewMs); // the clock is set
  await adding;
  expectIn((await dueTimes())[1], 8 * HOUR_MS);
  await job.moveToDelayed(Date.now() + 5 * HOUR_MS, "token");
  expectIn((await dueTimes())[1], 5 * HOUR_MS);
  expect(await queue.clean(HOUR_MS / 2, 0, "delayed")).toEqual([]);
});

test("fake timers set the time", async () => {
  vi.useFakeTimers({ toFake: ["Date"], now: new Date("2017-02-07") });
  onTestFinished(() => void vi.useRealTimers());
  const backend = bullmqBackend(kv)("faked", {});
  await backend.addJob({ ...JOB, opts: { delay: HOUR_MS }, timestamp: Date.now() }, "a");
  vi.setSystemTime(Date.now() + HOUR_MS);
  expect((await backend.moveToActive("token"))[1]).toBe("a");
});

test("a worker and a listener work although their first writes and connects have failed", async () => {
  const client = await newClient();
  const put = vi.spyOn(client, "put").mockRejectedValue(new KvError("NO_QUORUM", "too few replicas answer"));
  const connect = vi.fn(async () => client).mockRejectedValueOnce(new KvError("BAD_REQUEST", "no cluster file yet"));
  const bull = withBackend(bullmqBackend(connect));
  const worker = closedLater(new bull.Worker("late", async () => "x".repeat(20_000), OPTIONS).on("error", () => {}));
  await expect.poll(() => connect).toHaveBeenCalledTimes(2);
  const events = closedLater(new bull.QueueEvents("late", OPTIONS));
  await Promise.all([worker.waitUntilReady(), events.waitUntilReady()]);
  put.mockRestore();

  const queue = closedLater(new (withBackend(bullmqBackend(kv)).Queue)("late", OPTIONS));
  expect(await (await queue.add("job", {})).waitUntilFinished(events)).toHaveLength(20_000);
  const address = expect.stringMatching(new RegExp(`.:${process.pid}$`));
  await expect.poll(() => queue.getWorkers()).toMatchObject([{ name: "late", addr: address }]);
});

test("a job that has succeeded does not fail because its worker closes during an outage", async () => {
  const client = await newClient();
  const bull = withBackend(bullmqBackend(client));
  const job = await closedLater(new bull.Queue("closing", OPTIONS)).add("job", {});
  let closing: Promise<void> | undefined;
  const worker = new bull.Worker(
    "closing",
    async () => {
      closing = worker.close();
      // The last error after 15 s of retries
      vi.spyOn(client, "put").mockRejectedValueOnce(unreachable(new Error("no leader found")));
      return "x".repeat(20_000);
    },
    { ...OPTIONS, skipStalledCheck: true },
  );
  await expect.poll(() => closing !== undefined).toBe(true);
  await closing;
  expect(await job.getState()).toBe("active");
});

test("close returns although there has never been a leader", async () => {
  const bull = withBackend(bullmqBackend(() => Promise.reject(new KvError("NO_LEADER", "no leader found"))));
  const worker = new bull.Worker("never", async () => {}, { ...OPTIONS, skipStalledCheck: true });
  const events = new bull.QueueEvents("never", OPTIONS);
  const errors = vi.fn();
  await Promise.all([worker.on("error", errors).close(), events.on("error", errors).close()]);
  expect(errors).not.toHaveBeenCalled();
});

test("a listener misses no event when its buffer overflows, or when its watch has a gap", async () => {
  const client = await newClient();
  const expire = expireNextWatch(client);
  const publisher = bullmqBackend(kv)("gaps", {});
  await publisher.publishEvent({ event: "before the listener" });
  const listener = closedLater(bullmqBackend(client)("gaps", {}, { blocking: true }));
  await listener.waitUntilReady();
  const local = bullmqBackend(client)("gaps", {});
  const published: string[] = [];
  const heard: string[] = [];
  const hearAll = async (): Promise<void> => {
    while (heard.at(-1) !== published.at(-1))
      for (const [id] of (await listener.readEvents(heard.at(-1) ?? "$", 1_000))?.[0]?.[1] ?? []) heard.push(id);
    expect(heard.slice(-published.length)).toEqual(published);
    expect(new Set(heard).size).toBe(heard.length);
  };
  for (let count = 0; count < 22; count++)
    published.push(await local.publishEvent({ event: "large", text: "x".repeat(190_000) }));
  await hearAll();
  expire();
  published.push(await publisher.publishEvent({ event: "during the gap" }));
  await hearAll();
  // The catch-up may have found that one. Only a new watch brings later ones.
  await listener.waitUntilReady();
  expect(vi.mocked(client).watch.mock.calls).toHaveLength(2);
  published.push(await publisher.publishEvent({ event: "after the gap" }));
  await hearAll();
});

test("a listener gets no event twice when its watch resumes from an earlier cursor", async () => {
  const client = await newClient();
  const watchSessions = vi.spyOn(LeaderFinder.prototype, "closeWith");
  const publisher = bullmqBackend(kv)("repeats", {});
  const listener = closedLater(bullmqBackend(client)("repeats", {}, { blocking: true }));
  await listener.waitUntilReady();
  const published: string[] = [];
  const heard: string[] = [];
  for (let round = 0; round < 6; round++) {
    published.push(await publisher.publishEvent({ event: "custom" }));
    while (heard.at(-1) !== published.at(-1))
      for (const [id] of (await listener.readEvents(heard.at(-1) ?? "$", 1_000))?.[0]?.[1] ?? []) heard.push(id);
    if (round % 2 === 1) for (const [session] of watchSessions.mock.calls) session.abandon("the test cuts it");
  }
  expect(heard).toEqual(published);
});

test("unstorage keeps watching if the leader refuses its first attempt to resubscribe", async () => {
  const client = await newClient();
  const expire = expireNextWatch(client);
  const watch = vi.spyOn(client, "watch").mockImplementationOnce(() => {
    throw new KvError("OVERLOADED", "too many watchers");
  });
  const changed = vi.fn();
  onTestFinished(await storageDriver(client).watch(changed));
  expire();
  await expect.poll(() => watch).toHaveBeenCalledTimes(3);
  await (watch.mock.results[2]?.value as Watch | undefined)?.ready;
  await storageDriver(kv).setItem("a", "1");
  await expect.poll(() => changed).toHaveBeenCalledWith("update", "a");
});

test("a process keeps neither the state of a queue that it has closed, nor many large records", async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const registry = new QueueRegistry(Promise.resolve(kv));
  const use = async (): Promise<WeakRef<object>> => {
    const queue = registry.queue("bull:brief");
    queue.subscription.hold();
    await queue.subscription.start();
    await queue.run(async (tx) => tx.event(queue.key, "progress"));
    queue.subscription.release();
    return new WeakRef(queue);
  };
  const state = await use();
  await expect.poll(() => (collect(), state.deref() === undefined)).toBe(true);

  for (let job = 0; job < 200; job++) registry.cache.set(`job/${job}`, { version: "1.1", value: job }, 100_000);
  expect([registry.cache.get("job/0"), registry.cache.get("job/199")?.value]).toEqual([undefined, 199]);
});

test("a rollback leaves no increment behind", () => {
  const tx = new Tx(new QueueRegistry(Promise.resolve(kv)).cache, false, 1, false, 0);
  tx.increment("kept");
  tx.savepoint();
  for (const key of ["kept", "new"]) tx.increment(key);
  tx.rollback(true);
  expect([...tx.increments]).toEqual([["kept", 1]]);
});

test("addJob refuses data beyond sizeLimit, in bytes", () => {
  const queue = { qualifiedName: "bull:mail", defaultJobOptions: { sizeLimit: 8 } };
  expect(addJob(kv.atomic(), queue, "mail", "語語")).toBeTypeOf("string");
  expect(() => addJob(kv.atomic(), queue, "mail", "語語語")).toThrow("exceeds the limit 8 bytes");
});
