// Holdfast's timers and clocks ignore fakes. A test that wants to control them opts in here.
import { performance } from "node:perf_hooks";
import { onTestFinished } from "vitest";
import { type TimeSource, timeSource } from "../../shared/process/time-source.ts";

/**
 * Until the test ends, Holdfast uses the globals, so `vi.useFakeTimers` and spies apply to it.
 * No store may run beside fake timers: it would lose those that it sets meanwhile, and hang.
 */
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

const TICK_MS = 5;
const STEP_MS_MAX = 10;

/**
 * Until the test ends, Holdfast's clocks and timeouts stand still while the process is stalled. For
 * a short timeout that has to outlast an exchange with a server in this process.
 */
export function pauseTimeInStalls(): void {
  const real = { ...timeSource };
  let [readAtMs, stalledMs] = [real.monotonicMs(), 0];
  const monotonicMs = (): number => {
    const nowMs = real.monotonicMs();
    stalledMs += Math.max(0, nowMs - readAtMs - STEP_MS_MAX);
    readAtMs = nowMs;
    return nowMs - stalledMs;
  };
  const wallAheadMs = real.wallClockMs() - readAtMs;
  const ticker = real.setInterval(monotonicMs, TICK_MS);
  Object.assign(timeSource, {
    monotonicMs,
    wallClockMs: () => Math.round(monotonicMs() + wallAheadMs),
    setTimeout: (callback, delayMs) => {
      const dueAtMs = monotonicMs() + delayMs;
      const timer = real.setInterval(
        () => {
          if (monotonicMs() < dueAtMs) return;
          real.clearInterval(timer);
          callback();
        },
        Math.min(delayMs, TICK_MS),
      );
      return timer;
    },
  } satisfies Partial<TimeSource>);
  onTestFinished(() => {
    real.clearInterval(ticker);
    Object.assign(timeSource, real);
  });
}
