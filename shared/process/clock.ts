// The clocks of all code that can run inside an application's process. Like timers.ts, they ignore
// the fake timers of a test.

import { timeSource } from "./time-source.ts";

/**
 * Milliseconds since the process started, with a fraction. It never jumps when the wall clock is
 * set, and is only meaningful within this process.
 */
export function monotonicMs(): number {
  return timeSource.monotonicMs();
}

/** Milliseconds since 1970, by the machine's clock. */
export function wallClockMs(): number {
  return timeSource.wallClockMs();
}

/**
 * Milliseconds since 1970, by the application's `Date`, which a test may fake. Only for dates that
 * come from the application or go to it, such as the expiry of a cookie.
 */
export function applicationClockMs(): number {
  return Date.now();
}
