// The retry loop for work that outlasts a failover, such as an import, a backup or a join. The work
// must be idempotent. Single operations have their own retries, with a budget (retry-loop.ts).
import { KvError } from "../../../errors.ts";
import { monotonicMs } from "../../../process/clock.ts";
import { waitFor } from "../../waits/deadline.ts";

/** Whether the same request may succeed later. */
export function isTransient(error: unknown): error is KvError {
  return error instanceof KvError && (error.outcome === "unknown" || isRetryable(error));
}

/**
 * Like `isTransient`, but not for INTERNAL: its outcome is unknown, yet the bug would recur.
 * Both hold for an operator's token that was accepted before: the servers may have the wrong file.
 */
export function isRetryable(error: unknown): error is KvError {
  return error instanceof KvError && (error.retryable || error.details["wasAccepted"] === true);
}

/** No retry of this client can succeed, whatever the code says: it is closed, for example. */
export function isFinal(error: unknown): boolean {
  return error instanceof KvError && error.details["final"] === true;
}

export interface RetryOptions {
  /** For backoff, pass a function of the number of attempts so far. */
  readonly pauseMs: number | ((attempt: number) => number);
  /** Default: no limit. */
  readonly attemptsMax?: number;
  /** On the monotonic clock. No attempt begins after it. Default: none. */
  readonly deadlineAtMs?: number;
  /** Ends a pause. It does not interrupt an attempt. */
  readonly signal?: AbortSignal | undefined;
  /** Default: `isTransient`. */
  readonly shouldRetry?: (error: unknown) => boolean;
  /** Called before each pause. */
  readonly onRetry?: (error: Error) => void;
}

/**
 * @param work Gets the number of the attempt, from 1.
 * @throws the last error, if it is not transient or a limit is reached
 */
export async function retryTransient<Result>(
  work: (attempt: number) => Promise<Result>,
  {
    pauseMs,
    attemptsMax = Infinity,
    deadlineAtMs = Infinity,
    signal,
    shouldRetry = isTransient,
    onRetry,
  }: RetryOptions,
): Promise<Result> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await work(attempt);
    } catch (error) {
      const resumeAtMs = monotonicMs() + (typeof pauseMs === "number" ? pauseMs : pauseMs(attempt));
      if (isFinal(error) || !shouldRetry(error)) throw error;
      if (attempt >= attemptsMax || resumeAtMs > deadlineAtMs || signal?.aborted) throw error;
      onRetry?.(error as Error);
      if ((await waitFor({ deadlineAtMs: resumeAtMs, signal }, () => () => {})) === "aborted") throw error;
    }
  }
}
