// When `retryTransient` retries, and when it gives up.

import { expect, test } from "vitest";
import { retryTransient } from "../../../../../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../../../../../shared/errors.ts";
import { monotonicMs } from "../../../../../shared/process/clock.ts";

const lost = new KvError("LOST", "no answer");

function failing(error: Error, times = Infinity) {
  const attempts: number[] = [];
  const work = (attempt: number) => (attempts.push(attempt) > times ? Promise.resolve("done") : Promise.reject(error));
  return { attempts, work };
}

test("a transient error is reported and retried until the work succeeds", async () => {
  const { attempts, work } = failing(lost, 2);
  const reported: Error[] = [];
  expect(await retryTransient(work, { pauseMs: 0, onRetry: (error) => reported.push(error) })).toBe("done");
  expect([attempts, reported]).toEqual([
    [1, 2, 3],
    [lost, lost],
  ]);
});

test.each([new KvError("BAD_REQUEST", "wrong"), new Error("a bug")])("%s is thrown at once", async (error) => {
  const { attempts, work } = failing(error);
  await expect(retryTransient(work, { pauseMs: 0 })).rejects.toBe(error);
  expect(attempts).toEqual([1]);
});

test("each limit ends it with the last error", async () => {
  const counted = failing(lost);
  await expect(retryTransient(counted.work, { pauseMs: 0, attemptsMax: 3 })).rejects.toBe(lost);
  expect(counted.attempts).toHaveLength(3);
  const hour = { pauseMs: 3_600_000 };
  await expect(retryTransient(counted.work, { ...hour, deadlineAtMs: monotonicMs() + 1_000 })).rejects.toBe(lost);
  await expect(retryTransient(counted.work, { ...hour, signal: AbortSignal.timeout(1) })).rejects.toBe(lost);
});

test("a backoff function gets the number of attempts so far", async () => {
  const asked: number[] = [];
  await retryTransient(failing(lost, 2).work, { pauseMs: (attempt) => asked.push(attempt) });
  expect(asked).toEqual([1, 2]);
});
