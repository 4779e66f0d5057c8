// Bull 4 on the Redis port, with its default settings. Its scripts publish the events of jobs.
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { longTest } from "../support/long.ts";
import { HAS_PACKAGES, load } from "./packages.ts";
import { type RedisPort, startPort } from "./port.ts";

interface Job {
  readonly id: string;
  readonly data: { readonly number: number };
  readonly attemptsMade: number;
  progress(percent: number): Promise<void>;
  finished(): Promise<unknown>;
  moveToCompleted(result: string, ignoresLock: boolean, fetchesNoJob: boolean): Promise<unknown>;
}

interface Queue {
  readonly client: { call(...args: readonly (string | number)[]): Promise<unknown[]> };
  toKey(name: string): string;
  getNextJob(): Promise<Job>;
  removeJobs(pattern: string): Promise<void>;
  add(data: object, options?: object): Promise<Job>;
  process(concurrency: number, handler: (job: Job) => Promise<unknown>): Promise<void>;
  on(event: string, listener: (...args: never[]) => void): Queue;
  getJobCounts(): Promise<Record<string, number>>;
  close(): Promise<void>;
}

const queueAt = (port: RedisPort, name: string): Queue =>
  new (load<new (name: string, url: string) => Queue>("bull"))(name, port.url);

test.skipIf(!HAS_PACKAGES)("without --blocking-pops, a worker of Bull fails before it takes a job", async () => {
  await using port = await startPort();
  const queue = queueAt(port, "jobs");
  try {
    await queue.add({ number: 1 });
    const outcome = await new Promise((resolve) => {
      queue.on("error", (error: Error) => resolve(error.message));
      void queue.process(2, async (job) => resolve(`took the job ${job.id}`));
    });
    expect(outcome).toMatch(/^NOPERM .* --blocking-pops$/);
    expect(await queue.getJobCounts()).toMatchObject({ waiting: 1, active: 0 });
  } finally {
    await queue.close();
  }
});

describe.skipIf(!HAS_PACKAGES)("Bull 4 with --blocking-pops (test/clients/install installs it)", () => {
  let port: RedisPort;
  const queues: Queue[] = [];
  const errors: string[] = [];

  function open(name: string): Queue {
    const queue = queueAt(port, name);
    queues.push(queue.on("error", (error: Error) => errors.push(error.message)));
    return queue;
  }

  beforeAll(async () => {
    port = await startPort({ blockingPops: true });
  });
  afterEach(async () => {
    const seen = [...errors];
    await Promise.all(queues.splice(0).map((queue) => queue.close()));
    errors.length = 0;
    if (seen.length > 0) throw new Error(seen.join("\n"));
  });
  afterAll(() => port[Symbol.asyncDispose]());

  test("runs plain, delayed and retried jobs, and another client gets their results and events", async () => {
    const [producer, worker] = [open("jobs"), open("jobs")];
    const events: string[] = [];
    for (const event of ["completed", "failed", "progress"])
      producer.on(`global:${event}`, (id: string, detail: unknown) => events.push(`${event} ${id} ${String(detail)}`));
    const jobs = [
      await producer.add({ number: 1 }),
      await producer.add({ number: 2 }, { delay: 100 }),
      await producer.add({ number: 3 }, { attempts: 3, backoff: 10 }),
      await producer.add({ number: 4 }),
    ];
    // Bull subscribes in the background.
    const subscribers = () =>
      producer.client.call(
        "PUBSUB",
        "NUMSUB",
        ...["completed", "failed", "progress"].map((event) => `bull:jobs:${event}`),
      );
    await expect.poll(async () => (await subscribers()).includes(0)).toBe(false);
    const results = Promise.allSettled(jobs.map((job) => job.finished()));
    void worker.process(2, async (job) => {
      const { number } = job.data;
      if (number === 1) await job.progress(50);
      if (number === 4 || (number === 3 && job.attemptsMade < 2)) throw new Error("broken");
      return number * 10;
    });
    const outcomes = (await results).map((each) => (each.status === "fulfilled" ? each.value : String(each.reason)));
    expect(outcomes).toEqual([10, 20, 30, "Error: broken"]);
    const expected = ["progress 1 50", "completed 1 10", "completed 2 20", "completed 3 30", "failed 4 broken"];
    await expect.poll(() => events).toEqual(expect.arrayContaining(expected));
    expect(await producer.getJobCounts()).toMatchObject({ completed: 3, failed: 1, waiting: 0, active: 0, delayed: 0 });
  });

  longTest("has the limits that docs/redis.md and its reference state", async () => {
    const outcome = (step: Promise<unknown>): Promise<string> =>
      step.then(
        () => "ok",
        (error: Error) => error.message.split(" ")[0] ?? "",
      );
    const ids = (count: number): number[] => Array.from({ length: count }, (_, index) => 100_000 + index);
    const { updateDelaySet } = load<{ updateDelaySet: (queue: Queue, nowMs: number) => Promise<unknown> }>(
      "bull/lib/scripts",
    );
    async function check(
      name: string,
      counts: readonly number[],
      step: (queue: Queue, count: number) => Promise<unknown>,
    ) {
      const outcomes = await Promise.all(counts.map((count) => outcome(step(open(`${name}${count}`), count))));
      expect([name, ...outcomes]).toEqual([name, "ok", "TOO_LARGE"]);
    }
    await check("due", [126, 127], async (queue, count) => {
      await Promise.all(ids(count).map(() => queue.add({}, { delay: 60_000 })));
      await updateDelaySet(queue, Date.now() + 120_000);
    });
    await check("data", [1_023 * 1_024, 1_024 * 1_024], (queue, count) => queue.add({ text: "x".repeat(count) }));
    await check("waiting", [116_000, 117_000], async (queue, count) => {
      await queue.client.call("RPUSH", queue.toKey("wait"), ...ids(count));
      await queue.add({});
    });
    await check("completed", [45_000, 46_000], async (queue, count) => {
      await queue.client.call("ZADD", queue.toKey("completed"), ...ids(count).flatMap((id) => [Date.now(), id]));
      await queue.add({});
      await (await queue.getNextJob()).moveToCompleted("result", true, true);
    });
    await expect(open("scanned").removeJobs("*")).rejects.toThrow(/not allowed from script/);
  });
});
