// Deduplicates jobs: at most one job holds a deduplication id at a time.
//
//   unique/ID   the job that holds the id
//   next/ID     the job to add when the holder finishes, with `keepLastIfActive`

import { deleteJob, type NewJob, storeJob } from "./jobs.ts";
import { numberOf } from "../options.ts";
import { type Deduplication, holderName, type JobRecord, stateOf, timePlace } from "../store/schema.ts";
import { emitState, expectToRun, findJob, moveJob } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import { TTL_MS_MAX } from "../../../limits.ts";
import type { Tx } from "../store/transaction.ts";

/** `unique/ID` */
export interface Holder {
  readonly jobId: string;
  /** The id is held until then, even if the job finishes. Undefined: until it finishes. */
  readonly until?: number;
}

/** @returns the holder's job id, or undefined if the new job acquired the id and may be added */
export async function deduplicate(tx: Tx, queue: QueueState, added: NewJob): Promise<string | undefined> {
  const options = added.job.opts.deduplication;
  if (!options) return undefined;
  const key = holderKey(queue, options.id);
  const current = await holderOf(tx, queue, options.id);
  const record = current && (await findJob(tx, queue, current.jobId));
  if (!current || (current.until === undefined && !isHolding(record, options.id))) {
    if (current) await dropNext(tx, queue, options.id);
    acquire(tx, key, added.id, options);
    return undefined;
  }

  const { jobId } = current;
  const state = record && stateOf(record.place);
  const fields = { deduplicationId: options.id };
  if (options.replace && record && state === "delayed") {
    await deleteJob(tx, queue, jobId, record);
    await dropNext(tx, queue, options.id);
    tx.event(queue.key, "removed", { jobId, prev: "delayed" });
    tx.event(queue.key, "deduplicated", { jobId: added.id, ...fields, deduplicatedJobId: jobId });
    if (ttlOf(options) > 0 && !options.extend) hold(tx, key, added.id, current.until);
    else acquire(tx, key, added.id, options);
    return undefined;
  }
  if (record) expectToRun(tx, queue, jobId, record);
  if (options.keepLastIfActive && state === "active") {
    await dropNext(tx, queue, options.id);
    tx.put(nextKey(queue, options.id), added);
    hold(tx, key, jobId, undefined);
  } else {
    tx.afterCommit(() => queue.sweep(added.id, { largeData: added.largeData }));
    if (options.replace) return jobId;
    if (numberOf(options.ttl) > 0 && options.extend) acquire(tx, key, jobId, options);
  }
  tx.event(queue.key, "deduplicated", { jobId, ...fields, deduplicatedJobId: added.id });
  if (options.reschedule && record && state === "delayed") {
    const delay = numberOf(added.job.opts.delay);
    const place = timePlace("delayed", jobId, added.job.timestamp + Math.max(0, delay));
    await moveJob(tx, queue, jobId, record.place, { ...record, place, job: { ...record.job, delay } });
    emitState(tx, queue, jobId, place);
  }
  return jobId;
}

/** A restore can bring a holder back after its job has finished, or its job id was used again. */
function isHolding(record: JobRecord | undefined, name: string): boolean {
  return record?.job.opts.deduplication?.id === name && !["completed", "failed"].includes(stateOf(record.place));
}

/** Releases a finished job's id unless it has a TTL, and adds the job in `next/ID`, if any. */
export async function finishDeduplication(tx: Tx, queue: QueueState, id: string, { job }: JobRecord): Promise<void> {
  const name = job.deduplicationId;
  if (name === undefined) return;
  const current = await holderOf(tx, queue, name);
  if (current?.jobId === id && current.until === undefined) tx.delete(holderKey(queue, name));
  const next = await tx.get<NewJob>(nextKey(queue, name));
  if (!next) return;
  // Its own id may have been taken while it waited.
  const isTaken = (await findJob(tx, queue, next.id)) !== undefined;
  if (isTaken && !next.isNumbered) return await dropNext(tx, queue, name);
  const nextId = isTaken ? await queue.ids.validated(tx, await queue.ids.next()) : next.id;
  tx.delete(nextKey(queue, name));
  acquire(tx, holderKey(queue, name), nextId, next.job.opts.deduplication as Deduplication);
  const isDelayed = numberOf(next.job.opts.delay) !== 0;
  await storeJob(tx, queue, { ...next, id: nextId, job: { ...next.job, timestamp: tx.nowMs } }, isDelayed);
}

/** Releases the id of a job that is being removed. */
export async function releaseDeduplication(tx: Tx, queue: QueueState, id: string, { job }: JobRecord): Promise<void> {
  const name = job.deduplicationId;
  if (name === undefined || (await holderOf(tx, queue, name))?.jobId !== id) return;
  tx.delete(holderKey(queue, name));
  await dropNext(tx, queue, name);
}

/** @param jobId Only if this job holds the id. @returns whether the id was held */
export async function removeHolder(tx: Tx, queue: QueueState, name: string, jobId?: string): Promise<boolean> {
  const current = await holderOf(tx, queue, name);
  if (!current || (jobId !== undefined && current.jobId !== jobId)) return false;
  tx.delete(holderKey(queue, name));
  return true;
}

async function dropNext(tx: Tx, queue: QueueState, name: string): Promise<void> {
  const next = await tx.get<NewJob>(nextKey(queue, name), "absent");
  if (!next) return;
  tx.delete(nextKey(queue, name));
  tx.afterCommit(() => queue.sweep(next.id, { largeData: next.largeData }));
}

function holderKey(queue: QueueState, name: string): string {
  return queue.keyOf(holderName(name));
}

function nextKey(queue: QueueState, name: string): string {
  return queue.keyOf(`next/${name}`);
}

async function holderOf(tx: Tx, queue: QueueState, name: string): Promise<Holder | undefined> {
  const current = await tx.get<Holder>(holderKey(queue, name));
  return current?.until !== undefined && current.until <= tx.nowMs ? undefined : current;
}

/** @returns 0 or less if the id is held until the job finishes */
function ttlOf({ ttl, keepLastIfActive }: Deduplication): number {
  return keepLastIfActive ? 0 : Math.min(numberOf(ttl), TTL_MS_MAX);
}

function acquire(tx: Tx, key: string, jobId: string, options: Deduplication): void {
  hold(tx, key, jobId, ttlOf(options) > 0 ? tx.nowMs + ttlOf(options) : undefined);
}

function hold(tx: Tx, key: string, jobId: string, until: number | undefined): void {
  if (until === undefined) tx.put(key, { jobId });
  else tx.put(key, { jobId, until }, Math.max(1, Math.ceil(until - tx.nowMs)));
}
