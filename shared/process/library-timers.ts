// Keeps a test's fake timers away from a library that uses the global ones. lmdb-js starts a commit
// with `setImmediate`, so under fakes the commit would never begin.

import { isFakeTimer, REAL_TIMERS } from "./time-source.ts";

/** The global `setTimeout` when it was last found to be real. */
let knownReal: unknown;

/** Cheap enough for every read. */
export function isTimeoutFaked(): boolean {
  const current = globalThis.setTimeout;
  if (current === knownReal) return false;
  if (isFakeTimer(current)) return true;
  knownReal = current;
  return false;
}

/** The callback of lmdb-js's immediate calls `clearImmediate`, so it gets the real timers, too. */
const SUBSTITUTES: typeof REAL_TIMERS = {
  ...REAL_TIMERS,
  setImmediate: (callback) => REAL_TIMERS.setImmediate(() => withRealTimers(callback)),
};

/** Runs synchronous work with the real timers in place of the globals that are fakes. */
export function withRealTimers<Result>(work: () => Result): Result {
  const faked = (Object.keys(REAL_TIMERS) as (keyof typeof REAL_TIMERS)[]).filter((name) =>
    isFakeTimer(globalThis[name]),
  );
  const fakes = Object.fromEntries(faked.map((name) => [name, globalThis[name]]));
  for (const name of faked) Reflect.set(globalThis, name, SUBSTITUTES[name]);
  try {
    return work();
  } finally {
    Object.assign(globalThis, fakes);
  }
}
