// A crowd of one client's callers on one lock. The simulator checks the order across clients (U5).
import { expect, test } from "vitest";
import type { KvClient, KvError, Lock, LockOptions } from "../../../../shared/client/client.ts";
import { opened, useDataDirectories } from "../../../coordinator/embedded/folders.ts";
import { threadCpuMs } from "../../../support/cpu-time.ts";

useDataDirectories();

const WAIT = { waitMs: 3_600_000, ttlMs: 3_600_000 };
const HANDOVERS = 25;

/** Measures the CPU time of some handovers again and again, while the crowd keeps its size. */
async function cpuSamplesMs(waiters: number, isEnough: (samples: readonly number[]) => boolean): Promise<number[]> {
  const [kv, name] = [await opened(), `job:${waiters}`];
  let onLock: (lock: Lock) => void = () => {};
  const take = async (): Promise<void> => {
    const lock = await kv.lock(name, WAIT);
    onLock(lock);
  };
  const join = (): void => void take().catch(() => {}); // the client's close ends the last ones
  let held = await kv.lock(name, WAIT);
  for (let count = 0; count < waiters; count++) join();
  const samples: number[] = [];
  while (!isEnough(samples)) {
    const startMs = threadCpuMs();
    for (let count = 0; count < HANDOVERS; count++) {
      join();
      [held] = await Promise.all([new Promise<Lock>((resolve) => (onLock = resolve)), held.release()]);
    }
    samples.push(threadCpuMs() - startMs);
  }
  await kv.close();
  await held[Symbol.asyncDispose]();
  return samples;
}

async function codesOfCrowd(kv: KvClient, options: LockOptions): Promise<unknown[]> {
  const callers = Array.from({ length: 50 }, () => kv.lock("job", options).catch(({ code }: KvError) => code));
  return [...new Set(await Promise.all(callers))];
}

test("with 50,000 waiters, a lock changes hands for at most twice the CPU time that it takes with 50", async () => {
  const few = await cpuSamplesMs(50, ({ length }) => length === 9);
  const medianMs = few.toSorted((a, b) => a - b)[4] as number;
  // The first samples also pay for collecting the garbage of the crowd's arrival.
  const isCheap = (samples: readonly number[]): boolean => samples.filter((ms) => ms <= 2 * medianMs).length >= 5;
  expect(await cpuSamplesMs(50_000, (samples) => isCheap(samples) || samples.length === 100)).toSatisfy(isCheap);
});

test("a caller in a crowd ends by its own options, or with its client", async () => {
  await using kv = await opened();
  await using _held = await kv.lock("job", WAIT);
  const patient = codesOfCrowd(kv, WAIT);
  expect(await codesOfCrowd(kv, { waitMs: 20 })).toEqual(["LOCKED"]);
  expect(await codesOfCrowd(kv, { ...WAIT, signal: AbortSignal.timeout(20) })).toEqual(["CANCELLED"]);
  expect(await codesOfCrowd(kv, { ...WAIT, ttlMs: 1 })).toEqual(["BAD_REQUEST"]);
  await kv.close();
  expect(await patient).toEqual(["SHUTTING_DOWN"]);
});
