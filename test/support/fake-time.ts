// Holdfast's timers and clocks ignore fakes. A test that wants to control them opts in here.
import { performance } from "node:perf_hooks";
import { onTestFinished } from "vitest";
import { type TimeSource, timeSource } from "../../shared/process/time-source.ts";

/** Until the test ends, Holdfast uses the globals, so `vi.useFakeTimers` and spies apply to it. */
export function followFakeTime(): void {
  const real = { ...timeSource };
  Object.assign(timeSource, {
    setTimeout: (callback, delayMs) => setTimeout(callback, delayMs),
    clearTimeout: (timer) => clearTimeout(timer),
    setInterval: (callback, periodMs) => setInterval(callback, periodMs),
    clearInterval: (timer) => clearInterval(timer),
    setImmediate: (callback) => setImmediate(callback),
    clearImmediate: (immediate) => clearImmediate(immediate),
    monotonicMs: () => performance.now(),
    wallClockMs: () => Date.now(),
  } satisfies Partial<TimeSource>);
  onTestFinished(() => void Object.assign(timeSource, real));
}
