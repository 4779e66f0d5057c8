// Fails a test file that leaves a timer, a socket or a process behind. Those would run during the
// next file of the same process, and fail a test that has nothing to do with them.
//
// Node.js lists only what keeps a process alive. The timers of `open` and of an idle client do not,
// so Holdfast's own timers are recorded when they start.
import { type TimeSource, timeSource } from "../../../shared/process/time-source.ts";
import { until } from "../polling.ts";

/** Sockets close asynchronously, and a short timer that is about to fire is harmless. */
const GRACE_MS = 5_000;
const CODE_CHARS_MAX = 120;

/** Node.js sets this field when a timer has fired for the last time, or is cleared. */
type Timer = NodeJS.Timeout & { readonly _destroyed?: boolean };

/** @returns a function that rejects if more is open than now */
export function watchLeftovers(graceMs = GRACE_MS): () => Promise<void> {
  const before = process.getActiveResourcesInfo();
  const timers = recordTimers();
  const leftovers = (): string[] => [...without(process.getActiveResourcesInfo(), before), ...timers.pending()];
  return async () => {
    await until("no leftovers", () => leftovers().length === 0, graceMs).catch(() => {});
    const left = leftovers();
    timers.stop();
    if (left.length === 0) return;
    const advice = "Close them in a hook. Run the file with --detectAsyncLeaks to see where they were opened";
    throw new Error(`this file leaves behind:\n  ${left.join("\n  ")}\n${advice}`);
  };
}

function recordTimers(): { readonly pending: () => string[]; readonly stop: () => void } {
  const { setTimeout, setInterval } = timeSource;
  const started = new Map<Timer, () => void>();
  let pruneAt = 0;
  const prune = (): void => {
    for (const timer of started.keys()) if (timer._destroyed === true) started.delete(timer);
    pruneAt = 2 * started.size + 16;
  };
  const recording =
    (start: TimeSource["setTimeout"]): typeof start =>
    (callback, delayMs) => {
      if (started.size >= pruneAt) prune();
      const timer = start(callback, delayMs);
      started.set(timer, callback);
      return timer;
    };
  Object.assign(timeSource, { setTimeout: recording(setTimeout), setInterval: recording(setInterval) });
  return {
    pending: () => {
      prune();
      return [...started.values()].map((callback) => `a timer of Holdfast: ${shortened(String(callback))}`);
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

function shortened(code: string): string {
  return code.replaceAll(/\s+/g, " ").slice(0, CODE_CHARS_MAX);
}
