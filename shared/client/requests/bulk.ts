// Runs `getMany`, `putMany` and `deleteMany` with bounded concurrency.
//
// All bulk calls of a client share the limits, which leave capacity for its other operations.

import { allSettled } from "../../all-settled.ts";
import { KvError } from "../../errors.ts";

const OPERATIONS_MAX = 4_096;
/** Size of the values that are being written, in bytes or UTF-16 units. */
const VALUE_UNITS_MAX = 4 * 1024 * 1024;

export interface Many<Item, Result> {
  /** An array or a map is copied, so the caller may change it. A generator is read lazily. */
  readonly items: Iterable<Item>;
  /** Starts the operation. Must not throw. */
  readonly start: (item: Item) => Promise<Result>;
  /** Size of the value that belongs to an item. */
  readonly unitsOf: (item: Item) => number;
}

export class BulkRunner {
  #running = 0;
  #valueUnits = 0;
  /** Calls that are waiting for capacity. */
  readonly #blocked: (() => void)[] = [];
  #calls = 0;
  #onIdle: (() => void) | null = null;
  #closed = false;
  /** Whether the operation that is being started belongs to a call that `close` waits for. */
  isContinuing = false;

  /** Resolves with a result for each item, as `Promise.allSettled` does. */
  async run<Item, Result>({ items, start, unitsOf }: Many<Item, Result>): Promise<PromiseSettledResult<Result>[]> {
    const isEarly = !this.#closed;
    const results: PromiseSettledResult<Result>[] = [];
    let missing = 0;
    let resolveLast: (() => void) | null = null;
    this.#calls++;
    try {
      for (const item of snapshotOf(items)) {
        while (this.#isFull) await new Promise<void>((resolve) => this.#blocked.push(resolve));
        const index = results.length++;
        const units = unitsOf(item);
        missing++;
        this.isContinuing = isEarly;
        const started = start(item);
        this.isContinuing = false;
        void this.#settle(started, units).then((result) => {
          results[index] = result;
          if (--missing === 0) resolveLast?.();
        });
      }
      if (missing > 0) await new Promise<void>((resolve) => (resolveLast = resolve));
      return results;
    } finally {
      if (--this.#calls === 0) this.#onIdle?.();
    }
  }

  /** Waits for the running calls. */
  async close(): Promise<void> {
    this.#closed = true;
    if (this.#calls > 0) await new Promise<void>((resolve) => (this.#onIdle = resolve));
  }

  get #isFull(): boolean {
    return this.#running >= OPERATIONS_MAX || this.#valueUnits >= VALUE_UNITS_MAX;
  }

  /** Counts the operation while it runs. Never rejects. */
  async #settle<Result>(started: Promise<Result>, units: number): Promise<PromiseSettledResult<Result>> {
    this.#running++;
    this.#valueUnits += units;
    const [result] = await allSettled([started]);
    this.#running--;
    this.#valueUnits -= units;
    if (!this.#isFull) this.#blocked.shift()?.();
    return result;
  }
}

/**
 * Copies a collection. An iterator, such as a generator, stays lazy.
 * @throws KvError BAD_REQUEST
 */
function snapshotOf<Item>(items: Iterable<Item>): Iterable<Item> {
  // A string is iterable, too, but its characters are not meant as keys.
  if (typeof items !== "object" || items === null || !(Symbol.iterator in items))
    throw new KvError("BAD_REQUEST", "a call for many keys needs an array or another collection; nothing was sent");
  return Object.is(items[Symbol.iterator](), items) ? items : [...items];
}
