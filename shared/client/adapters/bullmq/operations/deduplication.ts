// Jobs with a deduplication id: only one of them is in the queue.
//
//   unique/ID   the job that has this id, for as long as the id is taken
//   next/ID     the job that follows it, with `keepLastIfActive`

import { deleteJob, type NewJob, storeJob } from "./jobs.ts";
import { type Deduplication, type JobRecord, stateOf, timePlace } from "../store/schema.ts";
import { findJob, tell } from "../store/job-state.ts";
import type { SharedQueue } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

/** `unique/ID` */
export interface Unique {
  readonly jobId: string;
  /** Until then, others are refused, whatever becomes of the job. Undefined: until it has ended. */
  readonly until?: number;
}

/**
 * @returns the job that is there already. Undefined: this one may be added, and has the id from now
 *   on.
 */
export async function refuseDuplicate(tx: Tx, queue: SharedQueue, added: NewJob): Promise<string | undefined> {
  const options = added.job.opts.deduplication;
  if (!options) return undefined;
  const key = uniqueKey(queue, options.id);
  const current = await takenBy(tx, queue, options.id);
  const record = current && (await findJob(tx, queue, current.jobId));
  if (!current || (!record && current.until === undefined)) {
    if (current) tx.delete(nextKey(queue, options.id));
    take(tx, key, added.id, options);
    return undefined;
  }

  const { jobId } = current;
  const state = record && stateOf(record.place);
  const told = { deduplicationId: options.id };
  if (options.replace && record && state === "delayed") {
    await deleteJob(tx, queue, jobId, record);
    tx.delete(nextKey(queue, options.id));
    tx.event(queue.key, "removed", { jobId, prev: "delayed" });
    tx.event(queue.key, "deduplicated", { jobId: added.id, ...told, deduplicatedJobId: jobId });
    const keepsTime = !options.extend && !options.keepLastIfActive && current.until !== undefined;
    take(tx, key, added.id, options, keepsTime ? current.until : undefined);
    return undefined;
  }
  if (options.keepLastIfActive && state === "active") {
    tx.put(nextKey(queue, options.id), added);
    tx.put(key, { jobId });
  } else if (options.replace) return jobId;
  else if (options.ttl && options.extend) take(tx, key, jobId, options);
  tx.event(queue.key, "deduplicated", { jobId, ...told, deduplicatedJobId: added.id });
  if (options.reschedule && record && state === "delayed") {
    const { delay = 0 } = added.job.opts;
    const place = timePlace("delayed", jobId, added.job.timestamp + delay);
    tx.delete(queue.name(record.place));
    tx.put(queue.name(place), "");
    tx.put(queue.name(`job/${jobId}`), { ...record, place, job: { ...record.job, delay } });
    tell(tx, queue, jobId, place);
  }
  return jobId;
}

/** A job ends: its id is free again, or belongs to the job that has waited for this. */
export async function nextAfter(tx: Tx, queue: SharedQueue, id: string, { job }: JobRecord): Promise<void> {
  const name = job.deduplicationId;
  if (name === undefined) return;
  const current = await takenBy(tx, queue, name);
  if (current?.jobId === id && current.until === undefined) tx.delete(uniqueKey(queue, name));
  const next = await tx.get<NewJob>(nextKey(queue, name));
  if (!next) return;
  tx.delete(nextKey(queue, name));
  take(tx, uniqueKey(queue, name), next.id, next.job.opts.deduplication as Deduplication);
  await storeJob(tx, queue, { ...next, job: { ...next.job, timestamp: tx.nowMs } });
}

/** Somebody removes the job. */
export async function freeUnique(tx: Tx, queue: SharedQueue, id: string, { job }: JobRecord): Promise<void> {
  const name = job.deduplicationId;
  if (name === undefined || (await takenBy(tx, queue, name))?.jobId !== id) return;
  tx.delete(uniqueKey(queue, name));
  tx.delete(nextKey(queue, name));
}

export function uniqueKey(queue: SharedQueue, name: string): string {
  return queue.name(`unique/${name}`);
}

function nextKey(queue: SharedQueue, name: string): string {
  return queue.name(`next/${name}`);
}

async function takenBy(tx: Tx, queue: SharedQueue, name: string): Promise<Unique | undefined> {
  const current = await tx.get<Unique>(uniqueKey(queue, name));
  return current?.until !== undefined && current.until <= tx.nowMs ? undefined : current;
}

function take(tx: Tx, key: string, jobId: string, options: Deduplication, untilMs?: number): void {
  const until = untilMs ?? (options.ttl && !options.keepLastIfActive ? tx.nowMs + options.ttl : undefined);
  if (until === undefined) tx.put(key, { jobId });
  else tx.put(key, { jobId, until }, Math.max(1, Math.ceil(until - tx.nowMs)));
}
