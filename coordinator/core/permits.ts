// A weighted FIFO semaphore for coroutines.
import { type Coroutine, Future, wait } from "./coroutine.ts";

interface Waiter {
  readonly count: number;
  readonly granted: Future<void>;
}

export class Permits {
  #free: number;
  readonly #waiters: Waiter[] = [];
  #isGranting = false;

  constructor(count: number) {
    this.#free = count;
  }

  /** How many coroutines wait. */
  get waiting(): number {
    return this.#waiters.length;
  }

  /** Runs the work with one permit. */
  *run<T>(work: () => Coroutine<T>): Coroutine<T> {
    yield* this.acquire(1);
    try {
      return yield* work();
    } finally {
      this.release(1);
    }
  }

  /** Pair it with `release`. */
  *acquire(count: number): Coroutine<void> {
    if (this.#waiters.length === 0 && count <= this.#free) return void (this.#free -= count);
    const granted = new Future<void>();
    this.#waiters.push({ count, granted });
    yield* wait(granted);
  }

  release(count: number): void {
    this.#free += count;
    if (this.#isGranting) return; // a waiter continues in this call stack, and may release at once
    this.#isGranting = true;
    for (let next = this.#waiters[0]; next && next.count <= this.#free; next = this.#waiters[0]) {
      this.#waiters.shift();
      this.#free -= next.count;
      next.granted.resolve();
    }
    this.#isGranting = false;
  }
}
