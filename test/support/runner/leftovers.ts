// Fails a test file that leaves a timer, a socket or a process behind. Those would run during the
// next file of the same process, and fail a test that has nothing to do with them.
//
// Node.js lists only what keeps a process alive. The timers of `open` and of an idle client do not,
// so Holdfast's own timers are recorded when they start.
import { type TimeSource, timeSource } from "../../../shared/process/time-source.ts";
import { until } from "../polling.ts";

/** Sockets close asynchronously, and a short timer that is about to fire is harmless. */
const GRACE_MS = 5_000;
const FRAMES = 3;

/** Node.js sets this field when a timer has fired for the last time, or is cleared. */
type Timer = NodeJS.Timeout & { readonly _destroyed?: boolean };

/** @returns a function that rejects if more is open than now */
export function watchLeftovers(graceMs = GRACE_MS): () => Promise<void> {
  const before = process.getActiveResourcesInfo();
  const timers = recordTimers();
  const leftovers = (): string[] => [...without(process.getActiveResourcesInfo(), before), ...timers.pending()];
  return async () => {
    await until("no leftovers", () => leftovers().length === 0, graceMs).catch(() => {});
    const left = [...new Set(leftovers())];
    timers.stop();
    if (left.length === 0) return;
    const advice = "Close them in a hook. With --detectAsyncLeaks, vitest shows where each was opened";
    throw new Error(`this file leaves behind:\n  ${left.join("\n  ")}\n${advice}`);
  };
}

function recordTimers(): { readonly pending: () => string[]; readonly stop: () => void } {
  const { setTimeout, setInterval } = timeSource;
  // Weak, because some tests check that a closed client can be collected.
  let started: WeakRef<Timer>[] = [];
  const origins = new WeakMap<Timer, Error>();
  let pruneAt = 0;
  const prune = (): void => {
    started = started.filter((timer) => timer.deref()?._destroyed === false);
    pruneAt = 2 * started.length + 16;
  };
  const recording =
    (start: TimeSource["setTimeout"]): typeof start =>
    (callback, delayMs) => {
      if (started.length >= pruneAt) prune();
      const timer = start(callback, delayMs);
      started.push(new WeakRef(timer));
      origins.set(timer, new Error(`a timer of ${delayMs} ms`));
      return timer;
    };
  Object.assign(timeSource, { setTimeout: recording(setTimeout), setInterval: recording(setInterval) });
  return {
    pending: () => {
      prune();
      return started.map((timer) => callersOf(origins.get(timer.deref() as Timer)));
    },
    stop: () => void Object.assign(timeSource, { setTimeout, setInterval }),
  };
}

/** Subtracts one list from another, with duplicates. */
function without(all: readonly string[], some: readonly string[]): string[] {
  const rest = [...all];
  for (const name of some) if (rest.includes(name)) rest.splice(rest.indexOf(name), 1);
  return rest;
}

/** The message and the first frames outside of the timer functions. */
function callersOf(origin: Error | undefined): string {
  const lines = (origin?.stack ?? "").replace("Error: ", "").split("\n");
  return lines
    .filter((line) => !/(?:leftovers|timers)\.ts|\(<anonymous>\)/.test(line))
    .slice(0, 1 + FRAMES)
    .join("\n");
}
