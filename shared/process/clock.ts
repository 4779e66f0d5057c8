// The monotonic clock of a real process; the simulator has its own. It never jumps when the wall
// clock is set, and is only meaningful within this process.

import { performance } from "node:perf_hooks";

/** Milliseconds since the process started, with a fraction. */
export function monotonicMs(): number {
  return performance.now();
}
