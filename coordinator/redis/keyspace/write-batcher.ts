// Batches concurrent writes to the same keys into one optimistic transaction (group commit).
// Otherwise a hundred clients of one rate limiter would keep conflicting with each other.
import { KvError } from "../../../shared/errors.ts";
import type { Reply } from "../resp.ts";
import { runOptimistically, type Target, type Transaction } from "./optimistic.ts";

const BATCH_JOBS_MAX = 256;

/** Applies the jobs in order, and returns a reply for each. @throws KvError */
type ApplyAll<Job> = (jobs: readonly Job[], tx: Transaction) => Promise<readonly Reply[]>;

interface Waiting<Job> {
  readonly job: Job;
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: unknown) => void;
}

export class WriteBatcher<Job> {
  readonly #applyAll: ApplyAll<Job>;
  readonly #queues = new Map<string, Waiting<Job>[]>();

  constructor(applyAll: ApplyAll<Job>) {
    this.#applyAll = applyAll;
  }

  /**
   * Applies a job within `tx` if given (EXEC), or else in the next batch for these keys.
   * @param keys Keys of the cluster. @throws KvError, RedisError
   */
  async submit(job: Job, keys: readonly string[], target: Target, tx?: Transaction): Promise<Reply> {
    if (tx !== undefined) return (await this.#applyAll([job], tx))[0] ?? null;
    const name = [target.consistency, ...keys].join("\n");
    return await new Promise<Reply>((resolve, reject) => {
      const queue = this.#queues.get(name);
      const waiting = { job, resolve, reject };
      if (queue !== undefined) queue.push(waiting);
      else void this.#drain(name, [waiting], target);
    });
  }

  async #drain(name: string, queue: Waiting<Job>[], target: Target): Promise<void> {
    this.#queues.set(name, queue);
    while (queue.length > 0) await this.#commit(queue.splice(0, BATCH_JOBS_MAX), target);
    this.#queues.delete(name);
  }

  /** If a batch has certainly failed, retries each job alone, so one bad job fails only itself. */
  async #commit(batch: readonly Waiting<Job>[], target: Target): Promise<void> {
    const jobs = batch.map(({ job }) => job);
    try {
      const replies = await runOptimistically(target, async (tx) => await this.#applyAll(jobs, tx));
      for (const [index, { resolve }] of batch.entries()) resolve(replies?.[index] ?? null);
    } catch (error) {
      const isUnknown = error instanceof KvError && error.outcome === "unknown";
      if (batch.length > 1 && !isUnknown) for (const each of batch) await this.#commit([each], target);
      else for (const { reject } of batch) reject(error);
    }
  }
}
