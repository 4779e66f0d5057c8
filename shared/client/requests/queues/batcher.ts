// Group commit for optimistic transactions: the jobs that arrive during one commit share the next.
// Otherwise concurrent writers of the same keys would keep conflicting with each other.
//
// Jobs commit in the order of their submission, one batch at a time. A batch that is refused, for
// example because of its keys or bytes, is split in half. So a bad job fails only itself.
import { nextTick } from "../../../process/timers.ts";
import { isTransient } from "../retries/retry-transient.ts";

const BATCH_JOBS_MAX = 256;

/**
 * Commits the first jobs of a batch, as many as fit.
 * @returns the outcomes of those jobs. The others lead the next batch
 * @throws if the whole batch has failed. A transient error, which includes an unknown outcome,
 * rejects all its jobs. Any other error must have changed nothing
 */
export type CommitBatch<Job, Result> = (jobs: readonly Job[]) => Promise<readonly PromiseSettledResult<Result>[]>;

interface Waiting<Job, Result> {
  readonly job: Job;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: unknown) => void;
}

export class Batcher<Job, Result> {
  readonly #commit: CommitBatch<Job, Result>;
  readonly #onIdle: (() => void) | undefined;
  /** Includes the batch in flight. */
  readonly #waiting: Waiting<Job, Result>[] = [];

  /** @param onIdle Called whenever the last job has settled */
  constructor(commit: CommitBatch<Job, Result>, onIdle?: () => void) {
    this.#commit = commit;
    this.#onIdle = onIdle;
  }

  submit(job: Job): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (this.#waiting.push({ job, resolve, reject }) === 1) void this.#drain();
    });
  }

  async #drain(): Promise<void> {
    let size = BATCH_JOBS_MAX;
    while (this.#waiting.length > 0) {
      await microtasksDrained();
      const jobs = this.#waiting.slice(0, size).map(({ job }) => job);
      try {
        this.#settle(await this.#commit(jobs));
        // Grows gradually: if one batch was too large, the next one probably is.
        size = Math.min(BATCH_JOBS_MAX, size * 2);
      } catch (error) {
        if (jobs.length > 1 && !isTransient(error)) size = Math.ceil(jobs.length / 2);
        else this.#settle(jobs.map(() => rejected(error)));
      }
    }
    this.#onIdle?.();
  }

  #settle(outcomes: readonly PromiseSettledResult<Result>[]): void {
    for (const [index, { resolve, reject }] of this.#waiting.splice(0, outcomes.length).entries()) {
      const outcome = outcomes[index] as PromiseSettledResult<Result>;
      if (outcome.status === "fulfilled") resolve(outcome.value);
      else reject(outcome.reason);
    }
  }
}

/**
 * Lets all callers that can continue without I/O submit their jobs, such as those of the previous
 * batch. Otherwise the first of them would commit alone.
 */
async function microtasksDrained(): Promise<void> {
  await Promise.resolve(); // from a microtask, `nextTick` runs after all other microtasks
  await new Promise<void>((resolve) => nextTick(resolve));
}

export function rejected(reason: unknown): PromiseRejectedResult {
  return { status: "rejected", reason };
}
