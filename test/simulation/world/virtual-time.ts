// Lets asynchronous code, such as the client library, run on the virtual clock. While this is
// installed, the timers and clocks of JavaScript are those of the simulated world, and its random
// numbers come from the seed.
import { performance } from "node:perf_hooks";
import { assert } from "../../../shared/assert.ts";
import { timeSource } from "../../../shared/process/time-source.ts";
import type { Timer, Timers } from "../../../shared/timers.ts";
import { WALL_TIME_AT_START } from "./process.ts";
import type { Random } from "./random.ts";

/** Node.js would take a longer delay for 1 ms. */
const DELAY_MS_MAX = 2 ** 31 - 1;

/** Above 0, so that pending promise callbacks run first. */
const IMMEDIATE_MS = 0.001;

type Callback = (...args: unknown[]) => void;

/** What `setTimeout` returns. */
class VirtualTimer {
  #timer: Timer | undefined;

  constructor(timers: Timers, delayMs: number, callback: () => void, repeats: boolean) {
    assert(delayMs <= DELAY_MS_MAX, `a timer cannot wait for ${delayMs} ms`);
    const begin = (): void => {
      this.#timer = timers.after(delayMs, () => {
        if (repeats) begin();
        callback();
      });
    };
    begin();
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  cancel(): void {
    this.#timer?.cancel();
  }
}

/** @returns a function that restores the real ones */
export function installVirtualTime(timers: Timers, random: Random): () => void {
  const timer =
    (repeats: boolean) =>
    (callback: Callback, delayMs = 0, ...args: unknown[]) =>
      // As in Node.js, a timer takes at least a millisecond.
      new VirtualTimer(timers, Math.max(1, delayMs), () => callback(...args), repeats);
  const immediate = (callback: Callback, ...args: unknown[]): VirtualTimer =>
    new VirtualTimer(timers, IMMEDIATE_MS, () => callback(...args), false);
  // An earlier test of this process may have left a real timer.
  const clear =
    <Real>(clearReal: (real: Real) => void) =>
    (known: VirtualTimer | Real): void =>
      known instanceof VirtualTimer ? known.cancel() : clearReal(known);
  const virtualTimers = {
    setTimeout: timer(false),
    setInterval: timer(true),
    setImmediate: immediate,
    clearTimeout: clear(clearTimeout),
    clearInterval: clear(clearInterval),
    clearImmediate: clear(clearImmediate),
  };
  const monotonicMs = (): number => timers.now;
  const wallClockMs = (): number => Math.floor(WALL_TIME_AT_START + timers.now);
  const undo = [
    replace(timeSource, { ...virtualTimers, monotonicMs, wallClockMs }),
    replace(globalThis, virtualTimers),
    replace(performance, { now: monotonicMs }),
    replace(Date, { now: wallClockMs }),
    replace(Math, { random }),
  ];
  return () => {
    for (const each of undo) each();
  };
}

/** Overrides fields of an object. @returns a function that restores them */
export function replace(target: object, fields: Readonly<Record<string, unknown>>): () => void {
  const before = Object.keys(fields).map((name) => [name, Object.getOwnPropertyDescriptor(target, name)] as const);
  for (const [name, value] of Object.entries(fields))
    Object.defineProperty(target, name, { value, configurable: true, writable: true });
  return () => {
    for (const [name, descriptor] of before) {
      if (descriptor) Object.defineProperty(target, name, descriptor);
      else Reflect.deleteProperty(target, name);
    }
  };
}
