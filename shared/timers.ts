// Timers for the pure core, kept in a binary heap. The core has no clock: the owner passes the time
// to `advance`, and reads `nextAt` to know when to call it again.

export interface Timer {
  cancel(): void;
}

interface Entry {
  readonly at: number;
  readonly order: number;
  callback: (() => void) | undefined;
}

export class Timers {
  #now: number;
  #order = 0;
  readonly #heap: Entry[] = [];

  /** @param now In ms of a monotonic clock. */
  constructor(now: number) {
    this.#now = now;
  }

  /** The time of the latest `advance`. */
  get now(): number {
    return this.#now;
  }

  /** When the next timer is due. Undefined if there is none. */
  get nextAt(): number | undefined {
    this.#dropCancelled();
    return this.#heap[0]?.at;
  }

  /**
   * Time until the next multiple of a period. Periodic tasks align to it, so that they share one
   * wake-up of the process.
   */
  untilBeat(periodMs: number): number {
    return periodMs - (this.#now % periodMs);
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

  /** Sets the time and runs everything that is due. */
  advance(now: number): void {
    this.#now = Math.max(this.#now, now);
    for (let top = this.#heap[0]; top && top.at <= this.#now; top = this.#heap[0]) {
      this.#pop();
      top.callback?.();
    }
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

// A Map for short-lived entries, such as operations in flight.
//
// An ordinary Map slows down garbage collection: V8 keeps a Map's old tables linked to the new one,
// so short-lived entries survive and are promoted to the old generation. Each collection then takes
// several times as long. This class periodically starts a new Map and drops the old one.

const TURN_OVER = 256;

export class TransientMap<Key, Value> {
  #young = new Map<Key, Value>();
  #old = new Map<Key, Value>();
  #inserted = 0;
  readonly #turnOver: number;

  /** @param turnOver Insertions per Map. Should be fewer than between two garbage collections. */
  constructor(turnOver: number = TURN_OVER) {
    this.#turnOver = turnOver;
  }

  get size(): number {
    return this.#young.size + this.#old.size;
  }

  get(key: Key): Value | undefined {
    return this.#young.get(key) ?? this.#old.get(key);
  }

  has(key: Key): boolean {
    return this.#young.has(key) || this.#old.has(key);
  }

  set(key: Key, value: Value): void {
    if (this.#old.size > 0 && this.#old.has(key)) {
      this.#old.set(key, value);
      return;
    }
    this.#young.set(key, value);
    // Moving all entries costs as much as inserting them, so it must not happen more often.
    if (++this.#inserted >= this.#turnOver && this.#inserted >= this.size) this.#turn();
  }

  delete(key: Key): boolean {
    return this.#young.delete(key) || this.#old.delete(key);
  }

  /** Roughly from old to new. */
  *values(): Generator<Value, void, undefined> {
    for (const [, value] of this.entries()) yield value;
  }

  /** In the same order as `values`. */
  *entries(): Generator<[Key, Value], void, undefined> {
    yield* this.#old.entries();
    yield* this.#young.entries();
  }

  #turn(): void {
    const left = this.#old;
    this.#old = this.#young;
    this.#young = new Map(left);
    this.#inserted = 0;
  }
}
