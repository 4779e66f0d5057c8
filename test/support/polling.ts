// How tests wait for a condition. They give up only after a minute, because a busy machine can be
// ten times slower than an idle one.
import { setTimeout as sleep } from "node:timers/promises";

const WAIT_MS_MAX = 60_000;
/** The pauses grow, because each poll costs the polled process CPU time. */
const PAUSE_MS_MIN = 1;
const PAUSE_MS_MAX = 200;
const PAUSE_GROWTH = 1.3;

type Probe<T> = () => T | false | undefined | Promise<T | false | undefined>;

/**
 * Calls `probe` until it returns something other than false or undefined.
 * @throws Error after `limitMs`, and all errors of `probe`
 */
export async function until<T>(what: string, probe: Probe<T>, limitMs = WAIT_MS_MAX): Promise<T> {
  const endsAt = performance.now() + limitMs;
  for (let pauseMs = PAUSE_MS_MIN; ; pauseMs = Math.min(PAUSE_GROWTH * pauseMs, PAUSE_MS_MAX)) {
    const isLast = performance.now() > endsAt;
    const found = await probe();
    if (found !== undefined && found !== false) return found;
    if (isLast) throw new Error(`waited ${limitMs} ms for ${what}`);
    await sleep(pauseMs);
  }
}

/** `until` for assertions: repeats `check` until it does not throw, or fails with its last error. */
export async function soon<T>(check: () => T | Promise<T>, limitMs = WAIT_MS_MAX): Promise<T> {
  let failure: unknown;
  const attempt = async (): Promise<{ readonly result: T } | undefined> => {
    try {
      return { result: await check() };
    } catch (error) {
      failure = error;
      return undefined;
    }
  };
  const passed = await until("the check", attempt, limitMs).catch(() => Promise.reject(failure));
  return passed.result;
}
