// Timers for the pure core, kept in a binary heap. The core has no clock: the owner passes the time
// to `advance`, and reads `nextAt` to know when to call it again. The owner may let time pass that
// does not count. Then `now` falls behind its clock, and every timer and timeout is that much later.

export interface Timer {
  cancel(): void;
}

interface Entry {
  readonly at: number;
  readonly order: number;
  callback: (() => void) | undefined;
}

export class Timers {
  readonly #beatMsMin: number;
  #now: number;
  #before: number;
  #uncountedMs = 0;
  #order = 0;
  readonly #heap: Entry[] = [];

  /**
   * @param now In ms of a monotonic clock.
   * @param beatMsMin The shortest period of `untilBeat`.
   */
  constructor(now: number, beatMsMin = 0) {
    this.#now = now;
    this.#before = now;
    this.#beatMsMin = beatMsMin;
  }

  /** The time of the latest `advance`, less all time that did not count. */
  get now(): number {
    return this.#now;
  }

  /** What `now` was before the latest `advance`. The owner has not run in between. */
  get before(): number {
    return this.#before;
  }

  /** The time of the latest `advance`. For comparisons with other clocks. */
  get realNow(): number {
    return this.#now + this.#uncountedMs;
  }

  /** When the next timer is due, by the owner's clock. Undefined if there is none. */
  get nextAt(): number | undefined {
    this.#dropCancelled();
    const next = this.#heap[0];
    return next && next.at + this.#uncountedMs;
  }

  /**
   * Time until the next multiple of a period. Periodic tasks align to it, so that they share one
   * wake-up of the process.
   * @param isUrgent Whether the period holds even if it is below `beatMsMin`.
   */
  untilBeat(periodMs: number, isUrgent = false): number {
    const beatMs = isUrgent ? periodMs : Math.max(periodMs, this.#beatMsMin);
    return beatMs - (this.#now % beatMs);
  }

  /** Timers with the same due time fire in the order in which they were set. */
  after(delayMs: number, callback: () => void): Timer {
    const entry: Entry = { at: this.#now + Math.max(0, delayMs), order: this.#order++, callback };
    this.#push(entry);
    return {
      cancel: () => {
        entry.callback = undefined;
      },
    };
  }

  /**
   * Sets the time and runs everything that is due.
   * @param countedMsMax How much of the time since the last call counts.
   */
  advance(now: number, countedMsMax = Infinity): void {
    this.#before = this.#now;
    this.#uncountedMs += Math.max(0, now - this.realNow - countedMsMax);
    this.#now = Math.max(this.#now, now - this.#uncountedMs);
    for (let top = this.#heap[0]; top && this.#isDue(top, now); top = this.#heap[0]) {
      this.#pop();
      this.#now = Math.max(this.#now, top.at);
      top.callback?.();
    }
  }

  /** Checks both clocks, because they round differently: a timer must be due at `nextAt`. */
  #isDue({ at }: Entry, realNow: number): boolean {
    return at <= this.#now || at + this.#uncountedMs <= realNow;
  }

  #dropCancelled(): void {
    while (this.#heap[0] && !this.#heap[0].callback) this.#pop();
  }

  #push(entry: Entry): void {
    const heap = this.#heap;
    let index = heap.push(entry) - 1;
    while (index > 0) {
      const parent = (index - 1) >> 1;
      if (!before(entry, heap[parent] as Entry)) break;
      heap[index] = heap[parent] as Entry;
      index = parent;
    }
    heap[index] = entry;
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop();
    if (!last || heap.length === 0) return;
    let index = 0;
    for (;;) {
      let child = 2 * index + 1;
      if (child >= heap.length) break;
      const right = heap[child + 1];
      if (right && before(right, heap[child] as Entry)) child++;
      if (!before(heap[child] as Entry, last)) break;
      heap[index] = heap[child] as Entry;
      index = child;
    }
    heap[index] = last;
  }
}

function before(a: Entry, b: Entry): boolean {
  return a.at === b.at ? a.order < b.order : a.at < b.at;
}
