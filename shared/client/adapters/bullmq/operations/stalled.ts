// Detects stalled jobs, whose lock has expired, and moves them back to wait.

import { emitState, findJob, moveJob } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import { type JobJson, type Locks, stateOf, waitPlace } from "../store/schema.ts";
import type { Tx } from "../store/transaction.ts";
import { mapInChunks } from "./remove.ts";
import { type Scheduler, schedulerKey } from "./schedulers.ts";

/**
 * A lock's expiry is by its worker's clock. To tolerate clock skew, a job only counts as stalled if
 * its lock has also not been extended since the previous check.
 */
export class StalledJobs {
  /** Each lock's expiry at the previous check, by job id. */
  #seen = new Map<string, number>();
  #nextCheckAtMs = 0;

  /** @returns the ids of the requeued jobs */
  async recover(queue: QueueState, intervalMs: number, stalledMax: number): Promise<string[]> {
    const nowMs = queue.clock.nowMs();
    if (nowMs < this.#nextCheckAtMs) return [];
    this.#nextCheckAtMs = nowMs + intervalMs;
    const seen = new Map<string, number>();
    const suspects: string[] = [];
    for (const place of await queue.keys("active/")) {
      for (const [id, { until }] of Object.entries((await queue.get<Locks>(place)) ?? {})) {
        if (until <= nowMs && this.#seen.get(id) === until) suspects.push(id);
        else seen.set(id, until);
      }
    }
    this.#seen = seen;
    const moved = await mapInChunks(suspects, (id) => queue.run((tx) => recover(tx, queue, id, stalledMax)));
    return suspects.filter((_, index) => moved[index]);
  }
}

async function recover(tx: Tx, queue: QueueState, id: string, stalledMax: number): Promise<boolean> {
  const record = await findJob(tx, queue, id);
  if (!record || stateOf(record.place) !== "active") return false;
  const lock = (await tx.get<Locks>(queue.keyOf(record.place)))?.[id];
  if (lock && lock.until > tx.nowMs) return false;
  const stalledCounter = (record.job.stalledCounter ?? 0) + 1;
  const { repeatJobKey } = record.job;
  const repeats =
    repeatJobKey !== undefined && (await tx.get<Scheduler>(schedulerKey(queue, repeatJobKey))) !== undefined;
  const isTooMany = stalledCounter > stalledMax && !repeats;
  const job: JobJson = {
    ...record.job,
    stalledCounter,
    // The next worker that claims the job fails it with this reason.
    ...(isTooMany && { deferredFailure: "job stalled more than allowable limit" }),
  };
  const place = waitPlace(id, 0, true);
  await moveJob(tx, queue, id, record.place, { ...record, place, job });
  emitState(tx, queue, id, place, "active");
  tx.event(queue.key, "stalled", { jobId: id });
  return true;
}
