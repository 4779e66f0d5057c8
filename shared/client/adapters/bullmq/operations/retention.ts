// Enforces `removeOnComplete` and `removeOnFail`: trims finished jobs by count and by age.

import { deleteJob } from "./jobs.ts";
import { idOf, timeText } from "../store/schema.ts";
import type { KeepJobs } from "../options.ts";
import { findJob } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import { mapInChunks } from "./remove.ts";
import type { Tx } from "../store/transaction.ts";

/** To amortize the scan, a trim waits until this share of `count` is new. */
const TRIM_SHARE = 0.1;

export class Trimmer {
  readonly #queue: QueueState;
  readonly #finished = { completed: 0, failed: 0 };
  /** Jobs that finish in one transaction with the same retention share a trim. */
  #latest: { readonly tx: Tx; readonly wanted: string; readonly done: Promise<void> } | undefined;

  constructor(queue: QueueState) {
    this.#queue = queue;
  }

  /** @param tx The transaction in which a job has finished */
  async finished(tx: Tx, state: "completed" | "failed", keep: KeepJobs): Promise<void> {
    const count = keep.count ?? 0;
    if (count <= 0 && keep.age === undefined) return;
    const wanted = JSON.stringify([state, keep]);
    if (this.#latest?.tx !== tx || this.#latest.wanted !== wanted) {
      if (++this.#finished[state] < count * TRIM_SHARE) return;
      this.#finished[state] = 0;
      // Best effort: the job is already finished, and a later trim catches up.
      this.#latest = { tx, wanted, done: trim(this.#queue, state, keep).catch(() => {}) };
    }
    await this.#latest.done;
  }
}

async function trim(queue: QueueState, state: "completed" | "failed", keep: KeepJobs): Promise<void> {
  const { age, count, limit = 1_000 } = keep;
  const places: string[] = [];
  if (count !== undefined && count > 0)
    places.push(...(await queue.keys(`${state}/`, { reverse: true, limit: count + limit })).slice(count));
  if (age !== undefined)
    places.push(...(await queue.keys(`${state}/`, { to: timeText(queue.clock.nowMs() - age * 1_000 + 1), limit })));
  await mapInChunks([...new Set(places)], async (place) => {
    const id = idOf(place);
    await queue.run(async (tx) => {
      const record = await findJob(tx, queue, id);
      if (record?.place === place) await deleteJob(tx, queue, id, record);
    });
  });
}
