// Background work leaves clients four fifths of the time. Runs on a virtual clock.
import { expect, test } from "vitest";
import { Throttle } from "../../../../coordinator/core/sequencer/throttle.ts";
import { run, sleep, wait, type Coroutine } from "../../../../coordinator/core/coroutine.ts";
import { Timers } from "../../../../shared/timers.ts";

const LONG_AGO = Number.NEGATIVE_INFINITY;

/** Runs steps of 10 ms for ten seconds. Returns how many each worker has done. */
function runTenSeconds({ inFlight, workers }: { inFlight: number; workers: number }): readonly number[] {
  const timers = new Timers(0);
  const throttle = new Throttle(timers, { inFlight, idleSince: LONG_AGO });
  const steps = Array.from({ length: workers }, () => 0);
  function* work(who: number): Coroutine<void> {
    while (timers.now < 10_000) {
      yield* throttle.run(() => wait(sleep(timers, 10)));
      steps[who]!++;
    }
  }
  for (const who of steps.keys()) run(work(who));
  for (let next = timers.nextAt; next !== undefined; next = timers.nextAt) timers.advance(next);
  return steps;
}

test("while clients are active, steps take a fifth of the time, and workers share it equally", () => {
  expect(runTenSeconds({ inFlight: 64, workers: 1 })).toEqual([200]);
  const steps = runTenSeconds({ inFlight: 64, workers: 3 });
  expect(Math.max(...steps) - Math.min(...steps)).toBeLessThanOrEqual(1);
  expect(steps.reduce((sum, each) => sum + each)).toBeLessThanOrEqual(203);
});

test("without clients there is no pause, and workers run in parallel", () => {
  expect(runTenSeconds({ inFlight: 0, workers: 3 })).toEqual([1_000, 1_000, 1_000]);
});

test("one late answer does not cause a pause of seconds", () => {
  const timers = new Timers(0);
  const throttle = new Throttle(timers, { inFlight: 1, idleSince: LONG_AGO });
  const step = run(throttle.run(() => wait(sleep(timers, 5_000))));
  timers.advance(5_000);
  expect(step.done).toBe(false);
  timers.advance(5_400);
  expect(step.done).toBe(true);
});

test("clients stay active for some milliseconds between two operations", () => {
  const timers = new Timers(0);
  const throttle = new Throttle(timers, { inFlight: 0, idleSince: 0 });
  timers.advance(2);
  expect(throttle.clientsActive).toBe(true);
  timers.advance(60);
  expect(throttle.clientsActive).toBe(false);
});

test("a step that fails lets the next one run", () => {
  const timers = new Timers(0);
  const throttle = new Throttle(timers, { inFlight: 1, idleSince: LONG_AGO });
  run(
    throttle.run(function* () {
      yield* wait(sleep(timers, 0));
      throw new Error("as planned");
    }),
  );
  expect(() => timers.advance(0)).toThrow("as planned");
  const next = run(throttle.run(() => wait(sleep(timers, 0))));
  for (const ms of [1, 400]) timers.advance(ms); // the step, and its pause
  expect(next.done).toBe(true);
});
