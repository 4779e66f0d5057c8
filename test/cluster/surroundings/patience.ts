// How the generator waits. Each check may start a shell, so there is a pause between two of them.
import { setTimeout as sleep } from "node:timers/promises";
import { soon } from "../../support/polling.ts";

export const WAIT_MS = Number(process.env["WAIT_MS"] ?? 60_000);
const PAUSE_MS = 700;

/** Repeats `check` until it does not throw, or fails with its last error. */
export async function eventually<Result>(check: () => Result | Promise<Result>): Promise<Result> {
  let attempts = 0;
  return await soon(async () => {
    if (attempts++ > 0) await sleep(PAUSE_MS);
    return await check();
  }, WAIT_MS);
}

/** For a step that would hang for ever if a process did. */
export async function inTime(failure: string, step: Promise<unknown>): Promise<void> {
  const over = new AbortController();
  const late = sleep(WAIT_MS, undefined, { signal: over.signal }).then(() => Promise.reject(new Error(failure)));
  await Promise.race([step, late]).finally(() => over.abort());
}
