import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { RunStarts } from "../../../../shared/client/live-query/starts.ts";
import { timeSource } from "../../../../shared/process/time-source.ts";
import { followFakeTime } from "../../../support/fake-time.ts";

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  followFakeTime();
});
afterEach(() => vi.useRealTimers());

/** @returns how long a run that asks at this time has to sleep */
async function sleepAt(nowMs: number, starts: RunStarts): Promise<number> {
  Object.assign(timeSource, { monotonicMs: () => nowMs });
  const sleeps = vi.spyOn(timeSource, "setTimeout").mockClear();
  const start = starts.wait({ deadlineAtMs: Infinity });
  vi.runAllTimers();
  await start;
  return sleeps.mock.calls[0]?.[1] ?? 0;
}

test("a query without competitors never sleeps, whatever the clock shows", async () => {
  const starts = new RunStarts();
  for (let nowMs = 0; nowMs < 200; nowMs += 11) expect(await sleepAt(nowMs, starts)).toBe(0);
});

test("runs that follow each other leave half of the time to other work", async () => {
  const starts = new RunStarts();
  const sleeps: number[] = [];
  for (const nowMs of [107, 109, 111, 112, 117, 121, 123]) sleeps.push(await sleepAt(nowMs, starts));
  expect(sleeps).toEqual([0, 0, 0, 5, 0, 0, 4]);
});
