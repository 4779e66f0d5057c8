// Waits that end at a deadline or with an abort, and the backoff between retries.

import { onAbort } from "./abort.ts";
import { monotonicMs } from "../../process/clock.ts";
import { clearTimeout, setTimeout, TIMER_MS_MAX } from "../../process/timers.ts";

export interface Deadline {
  /** On the monotonic clock, in ms. */
  readonly deadlineAtMs: number;
  readonly signal?: AbortSignal | undefined;
  /** How much later a takeover may still make it (C22). Undefined for an explicit timeout. */
  readonly graceMs?: number | undefined;
  /** Moves the deadline if a takeover is under way. @returns whether it did */
  postpone?(): boolean;
}

export type WaitResult = "done" | "deadline" | "aborted";

export function remainingMs(deadline: Deadline): number {
  return Math.max(0, deadline.deadlineAtMs - monotonicMs());
}

/** Whether the deadline has passed, and no takeover postpones it. */
export function hasExpired(deadline: Deadline): boolean {
  return remainingMs(deadline) === 0 && deadline.postpone?.() !== true;
}

/**
 * Waits for a callback, but not beyond the deadline. Never rejects.
 * @param subscribe Registers the callback, and returns a function that removes it again.
 */
export function waitFor(deadline: Deadline, subscribe: (done: () => void) => () => void): Promise<WaitResult> {
  const { signal } = deadline;
  if (signal?.aborted) return Promise.resolve("aborted");
  return new Promise((resolve) => {
    let unsubscribe = (): void => {}; // the callback may come before there is anything to remove
    const end = (result: WaitResult): void => {
      clearTimeout(timer);
      unsubscribeAbort();
      unsubscribe();
      resolve(result);
    };
    const expire = (): void => {
      if (deadline.postpone?.()) timer = start();
      else end("deadline");
    };
    const start = (): NodeJS.Timeout =>
      remainingMs(deadline) > TIMER_MS_MAX
        ? setTimeout(() => (timer = start()), TIMER_MS_MAX)
        : setTimeout(expire, remainingMs(deadline));
    let timer = start();
    const unsubscribeAbort = onAbort(signal, () => end("aborted"));
    unsubscribe = subscribe(() => end("done"));
  });
}

/** Waits for `delayMs`, but not beyond the deadline. */
export function pause(deadline: Deadline, delayMs: number): Promise<WaitResult> {
  if (delayMs <= 0) return Promise.resolve(deadline.signal?.aborted ? "aborted" : "done");
  return waitFor(deadline, (done) => {
    const timer = setTimeout(done, delayMs);
    return () => clearTimeout(timer);
  });
}

const BACKOFF_MS_MIN = 25;
const BACKOFF_MS_MAX = 1_000;

/**
 * Exponential backoff with full jitter.
 * @param attempt Attempts made so far, at least 1.
 * @see Brooker 2015, "Exponential Backoff And Jitter"
 */
export function backoffMs(attempt: number): number {
  return Math.random() * Math.min(BACKOFF_MS_MAX, BACKOFF_MS_MIN * 2 ** attempt);
}
