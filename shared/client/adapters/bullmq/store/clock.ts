// The backend's only source of the time of day. Locks, delays, deduplication, rate limits and
// retention all read it: as `tx.nowMs` in a mutation, and as `queue.clock.nowMs()` elsewhere.

export class Clock {
  /** In ms since 1970 */
  nowMs(): number {
    return Date.now();
  }
}

/** The time for code that has no client, such as the sequence numbers in keys. */
export function processNowMs(): number {
  return Date.now();
}
