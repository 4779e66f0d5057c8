// Stores and deletes jobs, as a part of something larger.

import { attachToParent, detachFromParent, release } from "./flows.ts";
import {
  beginning,
  EVENT_TTL_MS,
  type EventRecord,
  type JobJson,
  type JobRecord,
  nextOrder,
  stateOf,
  timeOf,
  timePlace,
  waitPlace,
} from "../store/schema.ts";
import { jobKey, leave, tell } from "../store/job-state.ts";
import type { SharedQueue } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

export interface NewJob {
  readonly id: string;
  readonly job: JobJson;
  /** The id is from `SharedQueue.newId`, so no other job has it. */
  readonly isNumbered?: true | undefined;
  /** The job has children. It waits for them. */
  readonly hasChildren?: true | undefined;
  readonly largeData?: string | undefined;
}

/** Adds a job that is certainly not there yet. */
export async function storeJob(tx: Tx, queue: SharedQueue, added: NewJob): Promise<void> {
  const { id, job } = added;
  const record = newRecord(added);
  if (job.parentKey !== undefined) await attachToParent(tx, queue, id, record, job); // it may refuse
  tx.event(queue.key, "added", { jobId: id, name: job.name });
  tx.put(jobKey(queue, id), record);
  tx.put(queue.name(record.place), "");
  tell(tx, queue, id, record.place);
}

/**
 * The keys of a job that somebody adds together with changes of his own, and how long they live.
 */
export function newJobKeys(
  queueKey: string,
  id: string,
  job: JobJson,
): readonly [key: string, value: unknown, ttlMs?: number][] {
  const record = newRecord({ id, job });
  const events = [
    { event: "added", jobId: id, name: job.name },
    stateOf(record.place) === "delayed"
      ? { event: "delayed", jobId: id, delay: String(timeOf(record.place)) }
      : { event: "waiting", jobId: id },
  ];
  const start = beginning(queueKey);
  return [
    [`${start}job/${id}`, record],
    [start + record.place, ""],
    [`${start}event/${nextOrder()}/${id}`, { events, put: [record.place] } satisfies EventRecord, EVENT_TTL_MS],
  ];
}

function newRecord({ id, job, hasChildren, largeData }: NewJob): JobRecord {
  const { delay = 0, priority = 0, lifo = false } = job.opts;
  const { returnvalue: _1, failedReason: _2, stacktrace: _3, id: _4, ...rest } = job;
  const fields = Object.fromEntries(Object.entries({ ...rest, delay, priority }).filter(([, value]) => value !== 0));
  const place = hasChildren
    ? timePlace("children", id, job.timestamp)
    : delay > 0
      ? timePlace("delayed", id, job.timestamp + delay)
      : waitPlace(id, priority, lifo);
  return {
    job: fields as unknown as JobJson,
    place,
    ...(hasChildren && { hasChildren, isHeld: true }),
    ...(largeData !== undefined && { largeData }),
  };
}

/**
 * Deletes a job and its place. What else it has is deleted afterwards.
 * @param withParent Its parent in the same queue is deleted, too, if it waits for nobody else.
 * Otherwise the parent starts.
 */
export async function deleteJob(
  tx: Tx,
  queue: SharedQueue,
  id: string,
  record: JobRecord,
  withParent = false,
): Promise<void> {
  tx.delete(jobKey(queue, id));
  await leave(tx, queue, id, record.place);
  tx.afterwards(() => queue.sweep(id, record));
  const ready = await detachFromParent(tx, queue, id, record.job);
  if (typeof ready === "boolean") return;
  if (withParent && ready.parents === queue) await deleteJob(tx, queue, ready.id, ready.record, true);
  else await release(tx, ready.parents, ready.id, ready.record);
}
