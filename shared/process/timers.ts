// The timers of all code that can run inside an application's process. They have the names of the
// globals, but the fake timers of a test do not reach them: a faked `setImmediate` would never
// flush a socket, and `runAllTimers` would loop on a heartbeat. The linter keeps the globals out.
//
// clock.ts has the clocks.

import { timeSource } from "./time-source.ts";

/** Node.js takes a longer delay for 1 ms. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

export function setTimeout(callback: () => void, delayMs: number): NodeJS.Timeout {
  return timeSource.setTimeout(callback, delayMs);
}

export function clearTimeout(timer: NodeJS.Timeout | undefined): void {
  timeSource.clearTimeout(timer);
}

export function setInterval(callback: () => void, periodMs: number): NodeJS.Timeout {
  return timeSource.setInterval(callback, periodMs);
}

export function clearInterval(timer: NodeJS.Timeout | undefined): void {
  timeSource.clearInterval(timer);
}

export function setImmediate(callback: () => void): NodeJS.Immediate {
  return timeSource.setImmediate(callback);
}

export function clearImmediate(immediate: NodeJS.Immediate | undefined): void {
  timeSource.clearImmediate(immediate);
}

export function queueMicrotask(callback: () => void): void {
  timeSource.queueMicrotask(callback);
}

export function nextTick(callback: () => void): void {
  timeSource.nextTick(callback);
}

/** Resolves after the delay, or as soon as the signal is aborted. It never rejects. */
export function sleep(delayMs: number, signal?: AbortSignal): Promise<void> {
  return sleepWith((end) => setTimeout(end, delayMs), signal);
}

/** Like `sleep`, but the process may end meanwhile. */
export function sleepUnref(delayMs: number, signal?: AbortSignal): Promise<void> {
  return sleepWith((end) => setTimeout(end, delayMs).unref(), signal);
}

function sleepWith(start: (end: () => void) => NodeJS.Timeout, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const end = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = start(end);
    signal?.addEventListener("abort", end);
  });
}

/** Resolves after the event loop has polled for I/O. */
export function nextIteration(): Promise<void> {
  return new Promise((resolve) => void setImmediate(resolve));
}

/** Waits for the work, or for the timeout. The work continues. */
export async function within(work: Promise<unknown>, timeoutMs: number): Promise<void> {
  const timer = new AbortController();
  try {
    await Promise.race([work, sleep(timeoutMs, timer.signal)]);
  } finally {
    timer.abort();
  }
}
