// Finds the runtime's own timers and clocks, for timers.ts and clock.ts.
//
// They are captured when this module loads, so fakes that a test installs later have no effect.
// Fakes that are already installed each need their own way around:
//
//   Jest             fakes the globals of its sandbox, but not `node:timers`
//   Vitest, Sinon    also fake `node:timers`, but keep the originals in the fake's `clock`
//   node:test        also fakes `node:timers`, and hides the originals: see `rebuiltTimers`
//   any fake `Date`  does not reach a new vm context
//
// The test runners of Bun and Deno fake timers inside the runtime, where no module can avoid them.

import { createHook } from "node:async_hooks";
import { Socket } from "node:net";
import { performance } from "node:perf_hooks";
import timers from "node:timers";
import { scheduler } from "node:timers/promises";
import { runInNewContext } from "node:vm";

interface Timers {
  setTimeout: (callback: () => void, delayMs: number) => NodeJS.Timeout;
  clearTimeout: (timer: NodeJS.Timeout | undefined) => void;
  setInterval: (callback: () => void, periodMs: number) => NodeJS.Timeout;
  clearInterval: (timer: NodeJS.Timeout | undefined) => void;
  setImmediate: (callback: () => void) => NodeJS.Immediate;
  clearImmediate: (immediate: NodeJS.Immediate | undefined) => void;
}

export interface TimeSource extends Timers {
  queueMicrotask: (callback: () => void) => void;
  nextTick: (callback: () => void) => void;
  monotonicMs: () => number;
  wallClockMs: () => number;
}

export const REAL_TIMERS: Readonly<Timers> = realTimers();

/** Only the simulator and Holdfast's own tests replace these fields. */
export const timeSource: TimeSource = {
  ...REAL_TIMERS,
  queueMicrotask: original(globalThis, "queueMicrotask"),
  nextTick: original(process, "nextTick"),
  monotonicMs: realMonotonicClock(),
  wallClockMs: isNative(Date.now, "now") ? Date.now : (runInNewContext("Date.now") as () => number),
};

function realTimers(): Timers {
  const found: Timers = {
    setTimeout: original(timers, "setTimeout"),
    clearTimeout: original(timers, "clearTimeout"),
    setInterval: original(timers, "setInterval"),
    clearInterval: original(timers, "clearInterval"),
    setImmediate: original(timers, "setImmediate"),
    clearImmediate: original(timers, "clearImmediate"),
  };
  return (Object.values(found).some(isFakeTimer) ? rebuiltTimers() : undefined) ?? found;
}

/**
 * Sinon's fakes have a clock, Jest's legacy ones are mocks, and Node's are bound private methods.
 */
export function isFakeTimer(timer: { readonly name: string } | undefined): boolean {
  return timer !== undefined && ("clock" in timer || "mock" in timer || timer.name.startsWith("bound #"));
}

/** Looks behind a fake of `@sinonjs/fake-timers`, which Jest and Vitest use, too. */
function original<Owner, Name extends keyof Owner & string>(owner: Owner, name: Name): Owner[Name] {
  const { clock } = owner[name] as { clock?: Record<string, Owner[Name] | undefined> };
  return (clock?.[`_${name}`] ?? owner[name]) as Owner[Name];
}

/** Sinon and spies hide the method behind a property of the object. */
function realMonotonicClock(): () => number {
  const { value: own } = Object.getOwnPropertyDescriptor(performance, "now") ?? {};
  const isFaked = typeof own === "function" && ("mock" in own || own.name.startsWith("fake"));
  const { now } = (isFaked ? Object.getPrototypeOf(performance) : performance) as Partial<typeof performance>;
  return now?.bind(performance) ?? (() => process.uptime() * 1_000); // Bun's prototype has none
}

/** A bound function also prints as native code, but has another name. */
function isNative(candidate: () => unknown, name: string): boolean {
  return candidate.name === name && Function.prototype.toString.call(candidate).includes("[native code]");
}

type TimeoutClass = new (run: () => void, ms: number, args: undefined, repeats: boolean, ref: true) => NodeJS.Timeout;
type ImmediateClass = new (run: () => void) => NodeJS.Immediate;

/**
 * Builds the timer functions from Node's classes, as `node:timers` does. The classes are not
 * exported, but an async hook sees the instances behind a socket's timeout and `scheduler.yield`.
 * @returns undefined in a runtime that has no such classes
 */
function rebuiltTimers(): Timers | undefined {
  const resources = new Map<string, object>();
  const hook = createHook({ init: (_id, type, _trigger, resource) => void resources.set(type, resource) }).enable();
  new Socket().setTimeout(1);
  void scheduler.yield();
  hook.disable();
  const Timeout = resources.get("Timeout")?.constructor as TimeoutClass | undefined;
  const Immediate = resources.get("Immediate")?.constructor as ImmediateClass | undefined;
  if (!Timeout || !Immediate) return undefined;
  return {
    setTimeout: (callback, delayMs) => new Timeout(callback, delayMs, undefined, false, true).refresh(),
    clearTimeout: (timer) => timer?.[Symbol.dispose](),
    setInterval: (callback, periodMs) => new Timeout(callback, periodMs, undefined, true, true).refresh(),
    clearInterval: (timer) => timer?.[Symbol.dispose](),
    setImmediate: (callback) => new Immediate(callback),
    clearImmediate: (immediate) => immediate?.[Symbol.dispose](),
  };
}
