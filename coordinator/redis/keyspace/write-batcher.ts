// Batches concurrent writes to the same keys into one optimistic transaction. Otherwise a hundred
// clients of one rate limiter would keep conflicting with each other.
import { Batcher } from "../../../shared/client/requests/queues/batcher.ts";
import type { Reply } from "../resp.ts";
import { runOptimistically, type Target, type RedisTransaction } from "./optimistic.ts";

/** Applies the jobs in order, and returns a reply for each. @throws KvError */
type ApplyAll<Job> = (jobs: readonly Job[], tx: RedisTransaction) => Promise<readonly Reply[]>;

export class WriteBatcher<Job> {
  readonly #applyAll: ApplyAll<Job>;
  /** One for each list of keys that has writes in flight. */
  readonly #batchers = new Map<string, Batcher<Job, Reply>>();

  constructor(applyAll: ApplyAll<Job>) {
    this.#applyAll = applyAll;
  }

  /**
   * Applies a job within `tx` if given (EXEC), or else in the next batch for these keys.
   * @param keys Keys of the cluster. @throws KvError, RedisError
   */
  async submit(job: Job, keys: readonly string[], target: Target, tx?: RedisTransaction): Promise<Reply> {
    if (tx !== undefined) return (await this.#applyAll([job], tx))[0] ?? null;
    const name = [target.consistency, ...keys].join("\n");
    let batcher = this.#batchers.get(name);
    if (batcher === undefined) {
      batcher = new Batcher(
        (jobs) => this.#commit(jobs, target),
        () => this.#batchers.delete(name),
      );
      this.#batchers.set(name, batcher);
    }
    return await batcher.submit(job);
  }

  async #commit(jobs: readonly Job[], target: Target): Promise<PromiseFulfilledResult<Reply>[]> {
    const replies = await runOptimistically(target, (tx) => this.#applyAll(jobs, tx));
    return jobs.map((_job, index) => ({ status: "fulfilled", value: replies?.[index] ?? null }));
  }
}
