// Creates and deletes job records within a transaction, for the other operations.

import { attachToParent, detachFromParent, release } from "./flows.ts";
import {
  EVENT_TTL_MS,
  type EventRecord,
  type JobJson,
  type JobRecord,
  keyPrefix,
  nextOrder,
  stateOf,
  timeOf,
  timePlace,
  waitPlace,
} from "../store/schema.ts";
import { emitState, jobKey, leavePlace } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

export interface NewJob {
  readonly id: string;
  readonly job: JobJson;
  /** The id is from `QueueState.newId`, so it needs no duplicate check. */
  readonly isNumbered?: true | undefined;
  readonly hasChildren?: true | undefined;
  readonly largeData?: string | undefined;
}

/** The caller has checked that the id is free. */
export async function storeJob(tx: Tx, queue: QueueState, added: NewJob): Promise<void> {
  const { id, job } = added;
  const record = newRecord(added);
  if (job.parentKey !== undefined) await attachToParent(tx, queue, id, record, job); // may throw
  tx.event(queue.key, "added", { jobId: id, name: job.name });
  tx.put(jobKey(queue, id), record);
  tx.put(queue.keyOf(record.place), "");
  emitState(tx, queue, id, record.place);
}

/** The writes that add a job within the application's own transaction. */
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
  const start = keyPrefix(queueKey);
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
 * Deletes a job and its place. Its other keys are swept after the commit.
 * @param withParent If this was the last pending child of a parent in the same queue, delete the
 *   parent instead of releasing it.
 */
export async function deleteJob(
  tx: Tx,
  queue: QueueState,
  id: string,
  record: JobRecord,
  withParent = false,
): Promise<void> {
  tx.delete(jobKey(queue, id));
  await leavePlace(tx, queue, id, record.place);
  tx.afterCommit(() => queue.sweep(id, record));
  const ready = await detachFromParent(tx, queue, id, record.job);
  if (typeof ready === "boolean") return;
  if (withParent && ready.parents === queue) await deleteJob(tx, queue, ready.id, ready.record, true);
  else await release(tx, ready.parents, ready.id, ready.record);
}
