// Creates and deletes job records within a transaction, for the other operations.

import { randomUUID } from "node:crypto";
import { merged } from "../../../merged.ts";
import { isJobError } from "../errors.ts";
import { attachToParent, detachFromParent, type Ready, wakeParent } from "./flows.ts";
import { numberOf, withoutNulls } from "../options.ts";
import { checkDetails, isLarge, storedBytes } from "../store/limits.ts";
import {
  EVENT_TTL_MS,
  type EventRecord,
  type JobJson,
  type JobRecord,
  keyPrefix,
  largeKey,
  largeName,
  nextOrder,
  stateOf,
  timeOf,
  timePlace,
  waitPlace,
} from "../store/schema.ts";
import { emitState, jobKey, leavePlace } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

/** Fields that a new job does not need. */
const NOT_STORED: ReadonlySet<string> = new Set(["id", "returnvalue", "failedReason", "stacktrace"]);

/** Within an application's transaction, keys are scarce. Only larger data takes one more. */
const INLINE_BYTES_MAX = 256 * 1024;

export interface NewJob {
  readonly id: string;
  readonly job: JobJson;
  /** The id is from `JobIds`, whose lease replaces the duplicate check. */
  readonly isNumbered?: true | undefined;
  readonly hasChildren?: true | undefined;
  readonly largeData?: string | undefined;
}

/** Stores large data or a large result. @returns its name under `large/`, or undefined */
export async function storeLarge(queue: QueueState, text: string): Promise<string | undefined> {
  if (!isLarge(text)) return undefined;
  const name = largeName(queue.registry.process);
  await queue.putLarge(name, text);
  return name;
}

/**
 * Deletes the value from `storeLarge` if BullMQ's rules refuse its change, such as the result of a
 * job that has lost its lock. After any other error, a record may refer to it.
 */
export function withLarge<Result>(
  queue: QueueState,
  name: string | undefined,
  change: Promise<Result>,
): Promise<Result> {
  if (name === undefined) return change;
  return change.catch((error: unknown) => {
    if (isJobError(error)) queue.inBackground(queue.deleteAll([largeKey(name)]));
    throw error;
  });
}

/** The caller has checked that the id is free. @param isDelayed Default: by the job's options */
export async function storeJob(tx: Tx, queue: QueueState, added: NewJob, isDelayed?: boolean): Promise<void> {
  const { id, job } = added;
  const record = newRecord(added, isDelayed);
  if (job.parentKey !== undefined) await attachToParent(tx, queue, id, record, job); // may throw
  tx.event(queue.key, "added", { jobId: id, name: job.name });
  tx.put(jobKey(queue, id), record);
  tx.put(queue.keyOf(record.place), "");
  emitState(tx, queue, id, record.place);
}

/** A put within the application's own transaction. */
export type JobWrite = readonly [key: string, value: unknown, ttlMs?: number];

/** The writes that add a job within the application's own transaction. */
export function newJobKeys(queueKey: string, id: string, job: JobJson): readonly JobWrite[] {
  checkDetails(job);
  const largeData = storedBytes(job.data) > INLINE_BYTES_MAX ? largeName(randomUUID()) : undefined;
  const record = newRecord(largeData === undefined ? { id, job } : { id, job: { ...job, data: "" }, largeData });
  const events = [
    { event: "added", jobId: id, name: job.name },
    stateOf(record.place) === "delayed"
      ? { event: "delayed", jobId: id, delay: String(timeOf(record.place)) }
      : { event: "waiting", jobId: id },
  ];
  const start = keyPrefix(queueKey);
  return [
    // As plain JSON: `queue.add` takes options that `putJson` refuses, such as a `priority` of NaN.
    [`${start}job/${id}`, JSON.parse(JSON.stringify(record))],
    [start + record.place, ""],
    ...(largeData === undefined ? [] : [[start + largeKey(largeData), JSON.parse(job.data) as unknown] as const]),
    eventWrite(queueKey, { events, put: [record.place] }),
  ];
}

/** What stands in for `newJobKeys` if the queue has a job with that id. */
export function duplicateKeys(queueKey: string, id: string): readonly JobWrite[] {
  return [eventWrite(queueKey, { events: [{ event: "duplicated", jobId: id }] })];
}

/** A random name stands in for the process. A job's id may have slashes, which would split the key. */
function eventWrite(queueKey: string, record: EventRecord): JobWrite {
  return [`${keyPrefix(queueKey)}event/${nextOrder()}/${randomUUID()}`, record, EVENT_TTL_MS];
}

function newRecord({ id, job, hasChildren, largeData }: NewJob, isDelayed?: boolean): JobRecord {
  const opts = withoutNulls(job.opts);
  const [delay, priority, timestamp] = [numberOf(opts.delay), numberOf(opts.priority), job.timestamp];
  const fields: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(merged(job, { opts, delay, priority })) as [string, unknown][])
    if (value !== 0 && value !== undefined && !NOT_STORED.has(name)) fields[name] = value;
  // BullMQ does not delay a new job whose `delay` is text, and `lifo` has no effect with a priority.
  const place = hasChildren
    ? timePlace("children", id, timestamp)
    : (isDelayed ?? (typeof opts.delay === "number" && delay > 0))
      ? timePlace("delayed", id, timestamp + Math.max(0, delay))
      : waitPlace(id, priority, Boolean(opts.lifo) && priority === 0);
  return {
    job: fields as typeof fields & JobJson,
    place,
    ...(hasChildren && { hasChildren, isHeld: true }),
    ...(largeData !== undefined && { largeData }),
  };
}

/** Deletes a job, and wakes a parent that waited only for it. */
export async function deleteJob(tx: Tx, queue: QueueState, id: string, record: JobRecord): Promise<void> {
  const ready = await dropJob(tx, queue, id, record);
  if (ready) await wakeParent(tx, ready);
}

/**
 * Deletes a job and its place. Its other keys are swept after the commit.
 * @returns its parent, if that waited only for this job
 */
export async function dropJob(tx: Tx, queue: QueueState, id: string, record: JobRecord): Promise<Ready | undefined> {
  tx.delete(jobKey(queue, id));
  await leavePlace(tx, queue, id, record.place);
  tx.afterCommit(() => queue.sweep(id, record));
  const ready = await detachFromParent(tx, queue, id, record.job);
  return typeof ready === "boolean" ? undefined : ready;
}
