// Moves delayed jobs to wait when they are due.
//
// A claim promotes a few jobs in its own transaction. A backlog, or jobs whose records exceed a
// transaction together, are promoted before the claim, each by a mutation of its own.

import { idOf, type JobRecord, timeOf, waitPlace } from "../store/schema.ts";
import { emitState, findJobAt, jobKey, moveJob, writtenPlaces } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

const FEW_JOBS = 20;
/** As many as a claim promotes on Redis. */
const BACKLOG_JOBS = 1_000;

/** The claims of one process share the promotion of a backlog. */
const backlogs = new WeakMap<QueueState, Promise<void>>();

export async function promoteJob(tx: Tx, queue: QueueState, id: string, record: JobRecord): Promise<void> {
  const place = waitPlace(id, record.job.priority);
  await moveJob(tx, queue, id, record.place, { ...record, place, job: { ...record.job, delay: 0 } });
  emitState(tx, queue, id, place, "delayed");
}

/**
 * @param hasEnqueued The mutation may have added a job that is due at once.
 * @returns how many jobs were due, or undefined if they are left to `promoteBacklog`
 */
export async function promoteFew(tx: Tx, queue: QueueState, hasEnqueued: boolean): Promise<number | undefined> {
  await queue.delayed.load();
  const due = duePlaces(queue, tx.nowMs, FEW_JOBS + 1, tx);
  if (hasEnqueued) due.push(...writtenPlaces(tx, queue, "delayed/").filter((place) => timeOf(place) <= tx.nowMs));
  if (due.length > FEW_JOBS) return undefined;
  await tx.prefetch(due.map((place) => jobKey(queue, idOf(place))));
  for (const place of due) await promoteFrom(tx, queue, place);
  return due.length;
}

export async function promoteBacklog(queue: QueueState): Promise<void> {
  const promoteAll = async (): Promise<void> => {
    await queue.delayed.load(BACKLOG_JOBS);
    const due = duePlaces(queue, queue.clock.nowMs(), BACKLOG_JOBS);
    await queue.registry.cache.readMissing(due.map((place) => jobKey(queue, idOf(place))));
    await Promise.all(due.map((place) => queue.run((tx) => promoteFrom(tx, queue, place))));
  };
  const running = backlogs.get(queue) ?? promoteAll().finally(() => backlogs.delete(queue));
  backlogs.set(queue, running);
  await running;
}

/** @param tx The jobs that it has moved are skipped. */
function duePlaces(queue: QueueState, nowMs: number, most: number, tx?: Tx): string[] {
  const due: string[] = [];
  for (const place of queue.delayed) {
    if (timeOf(place) > nowMs || due.length === most) break;
    if (!tx?.isDeleted(queue.keyOf(place))) due.push(place);
  }
  return due;
}

async function promoteFrom(tx: Tx, queue: QueueState, delayed: string): Promise<void> {
  const record = await findJobAt(tx, queue, delayed);
  if (record) await promoteJob(tx, queue, idOf(delayed), record);
  else if (!tx.isDeleted(queue.keyOf(delayed))) queue.delayed.remove(delayed);
}
