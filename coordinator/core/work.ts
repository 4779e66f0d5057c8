// Computations that are too long for one event loop iteration, such as the placement of all slots.
// With a tenth of a core, that takes seconds, and a leader that sends no heartbeats meanwhile is
// replaced by one that does the same.

import { SLOTS } from "../../shared/limits.ts";
import type { Timers } from "../../shared/timers.ts";
import { type Coroutine, sleep, wait } from "./coroutine.ts";

/** A pure computation. It yields how many slots it has handled since it last yielded. */
export type Work<T> = Generator<number, T, void>;

/** A slice takes a few ms before V8 has compiled it. */
const SLICES_PER_PASS = 8;

/** Lets the event loop run between slices. */
export function* inSlices<T>(timers: Timers, work: Work<T>): Coroutine<T> {
  for (let handled = 0; ;) {
    const step = work.next();
    if (step.done) return step.value;
    handled += step.value;
    if (handled < SLOTS / SLICES_PER_PASS) continue;
    handled = 0;
    yield* nextIteration(timers);
  }
}

/** Lets the event loop run between two steps that each go through all slots. */
export function nextIteration(timers: Timers): Coroutine<void> {
  return wait(sleep(timers, 1));
}

export function atOnce<T>(work: Work<T>): T {
  for (;;) {
    const step = work.next();
    if (step.done) return step.value;
  }
}

/** Calls a function for every slot. */
export function* forAllSlots<T>(resultOf: (slot: number) => T): Work<T[]> {
  const results: T[] = [];
  for (let slot = 0; slot < SLOTS; slot++) {
    results.push(resultOf(slot));
    yield 1;
  }
  return results;
}
