// The schedule of an open loop: operation n is due n / rate seconds after the start.

/** When an operation is due, in milliseconds after the start. @param index Counts from 0. */
export function dueMs(index: number, ratePerSecond: number): number {
  return (index * 1_000) / ratePerSecond;
}

/** How many operations are due up to and including this moment. */
export function dueWithin(elapsedMs: number, ratePerSecond: number): number {
  if (elapsedMs < 0) return 0;
  const count = Math.floor((elapsedMs * ratePerSecond) / 1_000) + 1;
  // Rounding can put an operation on the wrong side of the moment at which it is due.
  return dueMs(count, ratePerSecond) <= elapsedMs ? count + 1 : count;
}
