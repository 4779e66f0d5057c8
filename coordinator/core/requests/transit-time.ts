// Estimates how long the requests of one connection were in transit: in buffers on either side, or
// in the network.
//
// The client dates its requests by its own clock. The smallest difference to our clock that we have
// seen belongs to a request that did not wait. Everything above it is waiting time.

/** The clocks of two machines may drift apart by this much. */
const DRIFT = 0.000_5;

export class TransitTime {
  #smallestDifference = Number.POSITIVE_INFINITY;
  #measuredAt = 0;

  /** Returns the waiting time in ms, which counts against the deadline (C15). */
  measure(sentAt: number, now: number): number {
    const difference = now - sentAt;
    this.#smallestDifference = Math.min(this.#differenceAt(now), difference);
    this.#measuredAt = now;
    return difference - this.#smallestDifference;
  }

  /** A lower bound of what the client's clock shows now. */
  clientClock(now: number): number {
    return now - this.#differenceAt(now);
  }

  #differenceAt(now: number): number {
    return this.#smallestDifference + (now - this.#measuredAt) * DRIFT;
  }
}
