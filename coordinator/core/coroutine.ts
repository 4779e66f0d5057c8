// Deterministic coroutines for long processes, such as an election or a repair. A coroutine stops
// at `yield* wait(future)` and continues when the future has its value:
//
//   const answer = yield* wait(peer.ask(request));
//
// It works like async/await, but without promises: a coroutine continues at once, in the same call
// stack. So the same events always give the same run, which the simulator needs.

import type { Timers } from "../../shared/timers.ts";

/** A value that will arrive. It cannot fail: errors are values. */
export class Future<T> {
  #done = false;
  #value: T | undefined;
  /** Nearly always one. V8 allocates 17 elements when something is added to an empty list. */
  #listeners: ((value: T) => void)[] | undefined;

  get done(): boolean {
    return this.#done;
  }

  /** Only the first call counts. A late answer is ignored. */
  resolve(value: T): void {
    if (this.#done) return;
    this.#done = true;
    this.#value = value;
    const listeners = this.#listeners;
    this.#listeners = undefined;
    if (listeners) for (const listener of listeners) listener(value);
  }

  /** Calls back with the value, synchronously if it is already there. */
  whenDone(listener: (value: T) => void): void {
    if (this.#done) listener(this.#value as T);
    else if (this.#listeners) this.#listeners.push(listener);
    else this.#listeners = [listener];
  }
}

export function resolved<T>(value: T): Future<T> {
  const future = new Future<T>();
  future.resolve(value);
  return future;
}

/** What a coroutine can wait for. */
interface Suspension {
  readonly done: boolean;
  whenDone(listener: (value: unknown) => void): void;
}

/** A generator that yields futures and returns T. Call one from another with `yield*`. */
export type Coroutine<T> = Generator<Suspension, T, unknown>;

export function* wait<T>(future: Future<T>): Coroutine<T> {
  return (yield future) as T;
}

/** Runs a coroutine. The future gets its result. An exception is a bug and ends the process. */
export function run<T>(coroutine: Coroutine<T>): Future<T> {
  const result = new Future<T>();
  const step = (value: unknown): void => {
    let input = value;
    for (;;) {
      const next = coroutine.next(input);
      if (next.done) {
        result.resolve(next.value);
        return;
      }
      const future = next.value;
      if (!future.done) {
        future.whenDone(step);
        return;
      }
      future.whenDone((ready) => {
        input = ready;
      });
    }
  };
  step(undefined);
  return result;
}

/** All values, in order. */
export function all<T>(futures: readonly Future<T>[]): Future<T[]> {
  const result = new Future<T[]>();
  const values: T[] = [];
  let missing = futures.length;
  if (missing === 0) result.resolve(values);
  futures.forEach((future, index) => {
    future.whenDone((value) => {
      values[index] = value;
      if (--missing === 0) result.resolve(values);
    });
  });
  return result;
}

/**
 * The values that have arrived when `enough` returns true, when all are there, or when time is up.
 * @param enough Gets the values so far, in the order of their arrival.
 */
export function gather<T>(
  timers: Timers,
  futures: readonly Future<T>[],
  timeoutMs: number,
  enough: (values: readonly T[]) => boolean,
): Future<T[]> {
  const result = new Future<T[]>();
  const values: T[] = [];
  const timer = timers.after(timeoutMs, () => result.resolve([...values]));
  const check = (): void => {
    if (result.done || (values.length < futures.length && !enough(values))) return;
    timer.cancel();
    result.resolve([...values]);
  };
  for (const future of futures) {
    future.whenDone((value) => {
      values.push(value);
      check();
    });
  }
  check();
  return result;
}

/** Resolves after the delay. */
export function sleep(timers: Timers, delayMs: number): Future<void> {
  const result = new Future<void>();
  timers.after(delayMs, () => result.resolve());
  return result;
}
