// The loop of an optimistic transaction: run it, and after a conflict back off and run it again.
// `kv.transaction`, the Redis port and the BullMQ backend share it. Each has a read set and a write
// set of its own.
import { KvError } from "../../../errors.ts";
import { monotonicMs } from "../../../process/clock.ts";
import { pause } from "../../waits/deadline.ts";

const PAUSE_MS_MAX = 10_000;
/** A longer run has probably waited for a failover, which says nothing about the next one. */
const RUN_MS_MAX = 250;

/**
 * @param run The number of the run that had a conflict, from 1
 * @returns the longest pause before the next run. The pause is a random part of it
 */
export type Backoff = (run: number, runMs: number) => number;

/**
 * For transactions that compete with any number of others. Each conflict widens the window by four
 * runs, so a few hundred transactions on one key commit within 20 runs, even on a slow network.
 */
export const CONCURRENT: Backoff = (run, runMs) => Math.min(PAUSE_MS_MAX, 4 * run * Math.min(runMs, RUN_MS_MAX));

/**
 * For a process that serializes its own transactions, so they only compete with one per other
 * process. The first conflicts usually come from a write that has finished. A growing pause would
 * let the last winner starve the others.
 */
export const SERIALIZED: Backoff = (run) => (run > 2 ? 20 : 0);

export interface ConflictOptions {
  readonly runsMax: number;
  readonly backoff: Backoff;
  /** On the monotonic clock. No run begins that would probably end after it. Default: none. */
  readonly deadlineAtMs?: number;
  /** Ends a pause. It does not interrupt a run. */
  readonly signal?: AbortSignal | undefined;
  /** Called before each pause, with the key whose check has failed. */
  readonly onConflict?: (key: string, run: number) => Promise<void>;
  /** Called after each pause, and after a commit that has given way. */
  readonly beforeRetry?: (() => Promise<void>) | undefined;
  /** For the error: the name of the range that the last run has read with this prefix, if any. */
  readonly rangeAt?: (prefix: string) => string | undefined;
}

/**
 * The key whose version check has failed. Undefined for any other error, also for the condition of
 * a change: that is validated after the checks, so another run would fail in the same way.
 */
export function conflictingKey(error: unknown): string | undefined {
  if (!(error instanceof KvError) || error.code !== "CONDITION_FAILED" || hasGivenWay(error)) return undefined;
  return error.details["condition"] === undefined ? String(error.details["key"]) : undefined;
}

/**
 * @param transaction Reads and commits. It gets the number of the run, from 1.
 * @throws KvError CONDITION_FAILED if every run had a conflict, or CANCELLED; or its other errors
 */
export async function retryConflicts<Result>(
  transaction: (run: number) => Promise<Result>,
  options: ConflictOptions,
): Promise<Result> {
  for (let run = 1; ;) {
    const startedAtMs = monotonicMs();
    try {
      return await transaction(run);
    } catch (error) {
      // T17: a commit that has given way was not validated, so it uses no run.
      if (!hasGivenWay(error)) await backOff(error, run++, startedAtMs, options);
    }
    if (options.beforeRetry) await options.beforeRetry();
    if (options.signal?.aborted)
      throw new KvError("CANCELLED", "the transaction was aborted by the caller; nothing was changed", {
        aborted: true,
      });
  }
}

/** @throws the error, unless it is a conflict that another run may follow */
async function backOff(error: unknown, run: number, startedAtMs: number, options: ConflictOptions): Promise<void> {
  const { runsMax, backoff, deadlineAtMs = Infinity, signal, onConflict, rangeAt } = options;
  const key = conflictingKey(error);
  if (key === undefined) throw error;
  // Twice the last run, because the outcome of a commit that is cut short would be unknown.
  const spareMs = deadlineAtMs - monotonicMs() - 2 * (monotonicMs() - startedAtMs);
  if (run === runsMax || spareMs <= 0) {
    const attempts = run === runsMax ? `all ${run} attempts` : `every attempt that timeoutMs allows (${run})`;
    const range = rangeAt?.(key);
    const advice = range === undefined ? "" : ": read a narrower range, or keep a counter";
    const text = `conflict on ${range ?? `"${key}"`} in ${attempts}; nothing was changed${advice}`;
    throw new KvError("CONDITION_FAILED", text, (error as KvError).details);
  }
  await onConflict?.(key, run);
  const endedAtMs = monotonicMs();
  const delayMs = Math.random() * Math.min(backoff(run, endedAtMs - startedAtMs), spareMs);
  await pause({ deadlineAtMs: endedAtMs + PAUSE_MS_MAX, signal }, delayMs);
}

function hasGivenWay(error: unknown): boolean {
  return error instanceof KvError && error.details["gaveWay"] === true;
}
