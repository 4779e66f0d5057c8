// `advanceClock`. test/clients/fake-timers/ has fake timers in real test runners.
import { withBackend } from "bullmq";
import fc from "fast-check";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import { addJob, bullmqBackend } from "../../../shared/adapters/bullmq.ts";
import { RateLimitStore } from "../../../shared/adapters/rate-limit.ts";
import { SessionStore } from "../../../shared/adapters/session.ts";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { CLOCK_ADVANCE_MS_MAX } from "../../../shared/limits.ts";
import type { Closable } from "../../clients/bullmq.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";

const HOUR_MS = 3_600_000;
const BULLMQ = { connection: {} };

let cluster: TestCluster;
let kv: KvClient;
beforeAll(async () => {
  cluster = await startCluster();
  kv = await connect(cluster.addresses, PATIENT); // as an application would
});
afterAll(async () => {
  await kv.close();
  await cluster.close();
});

function closedLater<Thing extends Closable>(thing: Thing): Thing {
  onTestFinished(() => thing.close(true));
  return thing;
}

/** A worker that is blocked, with the names of the jobs that it has run. */
async function queueWithWorker(client: KvClient, name: string) {
  const { Queue, Worker } = withBackend(bullmqBackend(client));
  const done: string[] = [];
  const worker = closedLater(new Worker(name, async (job) => void done.push(job.name), { ...BULLMQ, drainDelay: 60 }));
  await worker.waitUntilReady();
  return { queue: closedLater(new Queue(name, BULLMQ)), worker, done };
}

test("keys expire by the sum of all advances, whatever stops and starts", async () => {
  await using own = await startCluster({ nodes: LONG ? 3 : 1, coordinators: 2 });
  const client = await own.connect(PATIENT);
  const step = fc.oneof(
    { weight: 4, arbitrary: fc.record({ ttlHours: fc.integer({ min: 1, max: 3 }) }) },
    { weight: 4, arbitrary: fc.record({ advanceHours: fc.constantFrom(0, 1, 2, 24 * 7) }) },
    { weight: 1, arbitrary: fc.record({ restart: fc.constantFrom(...own.nodeIds, "leader") }) },
  );
  const endHours = new Map<string, number>();
  let [hours, count] = [0, 0];
  const run = async (
    steps: readonly (typeof step extends fc.Arbitrary<infer Step> ? Step : never)[],
  ): Promise<void> => {
    for (const each of steps) {
      if ("ttlHours" in each) {
        const key = `key~${count++ % 8}`;
        await client.put(key, "", { ttlMs: each.ttlHours * HOUR_MS });
        endHours.set(key, hours + each.ttlHours);
      } else if ("advanceHours" in each) {
        // With a write in flight, which must neither fail nor time out.
        await Promise.all([client.increment("writes"), own.advanceClock(each.advanceHours * HOUR_MS)]);
        hours += each.advanceHours;
      } else if (each.restart === "leader") {
        await own.stopLeader();
        await own.startCoordinator();
      } else {
        await own.stopNode(each.restart);
        await own.startNode(each.restart);
        await expect.poll(() => client.put("probe", "", { consistency: "all" })).toBeDefined();
      }
      const alive = [...endHours].filter(([, end]) => end > hours).map(([key]) => key);
      for (const [key, end] of endHours) {
        const entry = await client.get(key);
        expect(Math.ceil((entry?.ttlMs ?? 0) / HOUR_MS - 0.01) + 0).toBe(Math.max(0, end - hours));
      }
      expect((await client.scanPage({ prefix: "key~" })).keys).toEqual(alive.sort());
    }
  };
  await run([{ ttlHours: 1 }, { ttlHours: 3 }, { advanceHours: 2 }, { restart: "leader" }, { advanceHours: 1 }]);
  await fc.assert(fc.asyncProperty(fc.array(step), run), { numRuns: LONG ? 5 : 2, endOnFailure: true });
});

test("the clock advances while a node or the leader is stopped, and they start with the new time", async () => {
  await using own = await startCluster();
  const client = await own.connect(PATIENT);
  await client.put("a", "", { ttlMs: HOUR_MS });
  await own.stopLeader();
  await own.stopNode("A");
  await own.advanceClock(HOUR_MS);
  await own.startNode("A");
  await own.startCoordinator();
  expect(await (await own.connect(PATIENT)).get("a")).toBeNull();
});

test("a session ends, a rate limit's window closes, and a watch reports an expiry", async () => {
  const [sessions, limits] = [new SessionStore(kv), new RateLimitStore(kv)];
  limits.init({ windowMs: HOUR_MS });
  const session = (): Promise<unknown> => new Promise((resolve) => sessions.get("id", (_error, data) => resolve(data)));
  await new Promise((resolve) => sessions.set("id", { cookie: { expires: new Date(Date.now() + HOUR_MS) } }, resolve));
  await limits.increment("ann");
  await kv.put("watched", "", { ttlMs: HOUR_MS });
  using watch = kv.watch({ prefix: "watched" });
  const changes = watch[Symbol.asyncIterator]();
  expect((await changes.next()).value).toMatchObject({ value: "" });

  await cluster.advanceClock(HOUR_MS / 2);
  expect(await session()).toBeTruthy();
  expect((await limits.increment("ann")).totalHits).toBe(2);
  await cluster.advanceClock(HOUR_MS / 2);
  expect(await session()).toBeFalsy();
  expect((await limits.increment("ann")).totalHits).toBe(1);
  expect((await changes.next()).value).toMatchObject({ key: "watched", entry: null });
});

test("a stream's messages expire, and its ids go on", async () => {
  const feed = kv.stream("orders", { ttlMs: HOUR_MS });
  await feed.add("old");
  await feed.add("old");
  await cluster.advanceClock(HOUR_MS);
  await feed.add("new");
  const messages: unknown[] = [];
  for await (const message of feed.read({ last: 10, wait: false })) messages.push(message);
  expect(messages).toMatchObject([{ id: 3, value: "new" }]);
  await expect(feed.read({ after: 1 })[Symbol.asyncIterator]().next()).rejects.toMatchObject({
    code: "CURSOR_EXPIRED",
  });
});

test("a holder renews its lock after each advance, and loses it in one that is as long as the TTL", async () => {
  const lock = await kv.prefix("app:").lock("job", { ttlMs: HOUR_MS });
  for (let round = 0; round < 3; round++) await cluster.advanceClock(HOUR_MS / 2);
  await expect(kv.lock("app:job")).rejects.toMatchObject({ code: "LOCKED" });
  await cluster.advanceClock(HOUR_MS);
  expect(lock.signal.aborted).toBe(true);
  await (await kv.lock("app:job")).release();
});

test("a blocked worker runs a delayed job, also one of addJob, and another cluster's does not", async () => {
  await using other = await startCluster();
  const otherKv = await other.connect(PATIENT);
  const [here, there] = [await queueWithWorker(kv, "delays"), await queueWithWorker(otherKv, "delays")];
  await otherKv.put("a", "", { ttlMs: HOUR_MS });
  await cluster.advanceClock(5 * HOUR_MS); // delays count from the new time
  for (const [client, { queue }] of [[kv, here] as const, [otherKv, there] as const]) {
    await queue.add("first", {}, { delay: HOUR_MS });
    const changes = client.atomic();
    addJob(changes, queue, "second", {}, { delay: 2 * HOUR_MS });
    await changes.commit();
  }
  await cluster.advanceClock(HOUR_MS);
  await expect.poll(() => here.done).toEqual(["first"]);
  expect(await here.queue.getDelayedCount()).toBe(1);
  await cluster.advanceClock(48 * HOUR_MS);
  await expect.poll(() => here.done).toEqual(["first", "second"]);
  expect(await here.queue.getWorkers()).toHaveLength(1);

  expect(await there.queue.getDelayedCount()).toBe(2);
  expect(await otherKv.get("a")).not.toBeNull();
  await other.advanceClock(2 * HOUR_MS);
  await expect.poll(() => there.done).toEqual(["first", "second"]);
  // Before their cluster. A worker that cannot store its result sleeps for `runRetryDelay`, 15 s,
  // and closing it does not clear that timer.
  await Promise.all([there.worker.close(), there.queue.close()]);
});

test("a job that runs during an advance completes, and its retry follows the backoff", async () => {
  const { Queue, Worker } = withBackend(bullmqBackend(kv));
  const queue = closedLater(new Queue("retries", BULLMQ));
  const work = vi.fn(() => cluster.advanceClock(HOUR_MS)).mockRejectedValueOnce(new Error("not yet"));
  closedLater(new Worker("retries", work, BULLMQ));
  await queue.add("job", {}, { attempts: 2, backoff: HOUR_MS });
  await expect.poll(() => queue.getDelayedCount()).toBe(1);
  await cluster.advanceClock(HOUR_MS);
  await expect.poll(() => queue.getCompletedCount()).toBe(1);
  expect(work).toHaveBeenCalledTimes(2);
});

test("under fake timers, keys follow only advanceClock, and jobs only the fakes", async () => {
  const { queue, done } = await queueWithWorker(kv, "faked");
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  await kv.put("a", "", { ttlMs: HOUR_MS });
  await queue.add("first", {}, { delay: 2 * HOUR_MS });
  await queue.add("second", {}, { delay: 3 * HOUR_MS });
  vi.advanceTimersByTime(2 * HOUR_MS);
  while (done.length === 0) expect(await kv.get("a")).not.toBeNull();
  await cluster.advanceClock(2 * HOUR_MS);
  expect(await kv.get("a")).toBeNull();
  await queue.add("third", {});
  while (done.length === 1) await kv.get("a");
  expect(done).toEqual(["first", "third"]);
});

test.each([-1, 0.5, Number.NaN, Infinity, "1000", undefined, CLOCK_ADVANCE_MS_MAX + 1])("%s is refused", async (ms) => {
  await expect(cluster.advanceClock(ms as number)).rejects.toMatchObject({ code: "BAD_REQUEST" });
});

test("the clock of a closed cluster does not advance", async () => {
  const own = await startCluster({ nodes: 1 });
  await own.close();
  await expect(own.advanceClock(1)).rejects.toMatchObject({ code: "SHUTTING_DOWN" });
});

test("keys get a TTL at the end of the clock's range", async () => {
  await using own = await startCluster();
  await own.advanceClock(CLOCK_ADVANCE_MS_MAX);
  const client = await own.connect(PATIENT);
  await client.put("a", "", { ttlMs: HOUR_MS });
  expect((await client.get("a"))?.expiresAt?.getTime()).toBeGreaterThan(Date.now() + CLOCK_ADVANCE_MS_MAX);
  await expect(own.advanceClock(1)).rejects.toThrow("100 years");
});
