import { setImmediate } from "node:timers/promises";
import fc from "fast-check";
import { expect, test } from "vitest";
import { Batcher } from "../../../../../shared/client/requests/queues/batcher.ts";
import { KvError } from "../../../../../shared/errors.ts";

const TOO_LARGE = new KvError("TOO_LARGE", "too large");
const fulfilled = <Job>(jobs: readonly Job[]) => jobs.map((value) => ({ status: "fulfilled", value }) as const);
const numbers = (length: number) => Array.from({ length }, (_, index) => index);

test("each job that fits commits once and in order, and only the others fail", async () => {
  const job = fc.record({ bytes: fc.nat(120), waits: fc.boolean() });
  const property = fc.asyncProperty(
    fc.array(job, { size: "large" }),
    fc.integer({ min: 1, max: 40 }),
    async (jobs, fit) => {
      const committed: object[] = [];
      const batcher = new Batcher(async (batch: readonly (typeof jobs)[number][]) => {
        const taken = batch.slice(0, fit);
        await setImmediate();
        if (taken.reduce((sum, { bytes }) => sum + bytes, 0) > 100) throw TOO_LARGE;
        committed.push(...taken);
        return fulfilled(taken);
      });
      const results = [];
      for (const each of jobs) {
        results.push(batcher.submit(each).catch((error: unknown) => error));
        if (each.waits) await setImmediate();
      }
      expect(await Promise.all(results)).toEqual(jobs.map((each) => (each.bytes > 100 ? TOO_LARGE : each)));
      expect(committed).toEqual(jobs.filter(({ bytes }) => bytes <= 100));
    },
  );
  await fc.assert(property);
});

test("the jobs of one tick share a commit, and the batcher reports when it is idle", async () => {
  const log: unknown[] = [];
  const commit = async (jobs: readonly number[]) => {
    log.push(jobs);
    return fulfilled(jobs);
  };
  const batcher = new Batcher(commit, () => log.push("idle"));
  await Promise.all([batcher.submit(1), batcher.submit(2)]);
  await batcher.submit(3);
  expect(log).toEqual([[1, 2], "idle", [3], "idle"]);
});

test("callers that continue without I/O share the next commit, however many microtasks they take", async () => {
  const sizes: number[] = [];
  const batcher = new Batcher(async (jobs: readonly number[]) => {
    sizes.push(jobs.length);
    await setImmediate();
    return fulfilled(jobs);
  });
  const caller = async (microtasks: number): Promise<void> => {
    for (let round = 0; round < 3; round++) {
      for (let step = 0; step < microtasks; step++) await Promise.resolve();
      await batcher.submit(round);
    }
  };
  await Promise.all([0, 5, 50].map(caller));
  expect(sizes).toEqual([3, 3, 3]);
});

test.each(["TIMEOUT", "INTERNAL", "NO_LEADER"] as const)(
  "a batch that fails with %s does not run again",
  async (code) => {
    let commits = 0;
    const batcher = new Batcher(async () => {
      commits++;
      throw new KvError(code, "failed");
    });
    const outcomes = await Promise.allSettled(numbers(10).map((job) => batcher.submit(job)));
    expect(outcomes).toMatchObject(numbers(10).map(() => ({ reason: { code } })));
    expect(commits).toBe(1);
  },
);

test("refusing every job takes linear work", async () => {
  let tried = 0;
  const batcher = new Batcher(async (jobs) => {
    tried += jobs.length;
    throw TOO_LARGE;
  });
  await Promise.allSettled(numbers(1_000).map((job) => batcher.submit(job)));
  expect(tried).toBeLessThan(2_000);
});
