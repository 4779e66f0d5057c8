// Job schedulers (repeatable jobs): each adds its next job when the previous one starts.
//
//   scheduler/ID   the next due time, and the job template

import { jobError } from "../errors.ts";
import { deleteJob, storeJob } from "./jobs.ts";
import { checkJobId } from "../store/limits.ts";
import { type JobJson, type JobOptions, stateOf } from "../store/schema.ts";
import { findJob } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

/** `scheduler/ID`, with BullMQ's own names */
export interface Scheduler {
  /** The due time of its latest job, in ms since 1970 */
  readonly next: number;
  /** The iteration count */
  readonly ic: number;
  readonly name: string;
  readonly every?: number;
  readonly offset?: number;
  readonly pattern?: string;
  readonly tz?: string;
  readonly limit?: number;
  readonly startDate?: number;
  readonly endDate?: number;
  /** As JSON */
  readonly data?: string;
  /** As JSON */
  readonly opts?: string;
}

export type SchedulerOptions = Partial<Omit<Scheduler, "next" | "ic" | "data" | "opts">> & { readonly name: string };

/** How many time slots may be skipped because earlier jobs still have their ids. */
const SKIPPED_MAX = 32;

export function schedulerKey(queue: QueueState, id: string): string {
  return queue.keyOf(`scheduler/${id}`);
}

function jobIdOf(id: string, atMs: number): string {
  return `repeat:${id}:${atMs}`;
}

/** Upserts a scheduler, and adds its next job. @returns the job's id and delay */
export async function upsertScheduler(
  tx: Tx,
  queue: QueueState,
  id: string,
  nextMs: number,
  options: SchedulerOptions,
  template: { readonly data: string; readonly opts: JobOptions },
  jobOptions: JobOptions,
): Promise<[string, number]> {
  checkJobId(queue.key, jobIdOf(id, tx.nowMs));
  const { every } = options;
  const before = await tx.get<Scheduler>(schedulerKey(queue, id));
  let next = nextMs;
  let offset = options.offset ?? offsetOf(jobOptions);
  if (every) {
    const last = before?.every === every ? before.next : undefined;
    [next, offset] = nextTime(last, every, tx.nowMs, offset, options.startDate);
  }

  const current = before && jobIdOf(id, before.next);
  const record = current === undefined ? undefined : await findJob(tx, queue, current);
  const isReplaced = record !== undefined && ["delayed", "wait", "prioritized"].includes(stateOf(record.place));
  if (isReplaced) {
    await deleteJob(tx, queue, current as string, record, true);
    if (every && before?.every === every) next = before.next;
  }

  for (let skipped = 0; await findJob(tx, queue, jobIdOf(id, next)); skipped++) {
    if (!every && !isReplaced) throw jobError("nextExists", id, "addJobScheduler");
    if (skipped === SKIPPED_MAX) throw jobError("slotsTaken", id, "addJobScheduler");
    next = every ? next + every : (before?.next ?? next); // the id of the job that was replaced is free
  }

  const { opts } = template;
  const knownOffset = options.offset ?? (isReplaced ? before?.offset : offset);
  const scheduler: Scheduler = {
    ...withoutEmpty(options),
    ...(knownOffset !== undefined && { offset: knownOffset }),
    next,
    ic: before?.ic ?? 1,
    ...(template.data !== "{}" && { data: template.data }),
    ...(Object.keys(withoutEmpty(opts)).length > 0 && { opts: JSON.stringify(opts) }),
  };
  tx.put(schedulerKey(queue, id), scheduler);
  const delay = Math.max(0, next - tx.nowMs);
  await addNext(tx, queue, id, scheduler, jobOptions, delay);
  return [jobIdOf(id, next), delay];
}

/** Adds the next job, if `producerId` is the scheduler's latest one. @returns the new id */
export async function advanceScheduler(
  tx: Tx,
  queue: QueueState,
  id: string,
  nextMs: number,
  options: JobOptions,
  producerId: string | undefined,
): Promise<string | null> {
  const scheduler = await tx.get<Scheduler>(schedulerKey(queue, id));
  if (!scheduler || producerId !== jobIdOf(id, scheduler.next)) return null;
  const every = scheduler.every ?? options.repeat?.every;
  const next = every
    ? nextTime(scheduler.next, every, tx.nowMs, scheduler.offset ?? offsetOf(options), scheduler.startDate)[0]
    : nextMs;
  const nextId = jobIdOf(id, next);
  if (await findJob(tx, queue, nextId)) {
    tx.event(queue.key, "duplicated", { jobId: nextId });
    return null;
  }
  const after = { ...scheduler, next, ic: scheduler.ic + 1 };
  tx.put(schedulerKey(queue, id), after);
  await addNext(tx, queue, id, after, options, Math.max(0, next - tx.nowMs));
  return nextId;
}

export async function removeScheduler(tx: Tx, queue: QueueState, id: string): Promise<boolean> {
  const scheduler = await tx.get<Scheduler>(schedulerKey(queue, id));
  if (!scheduler) return false;
  const jobId = jobIdOf(id, scheduler.next);
  const record = await findJob(tx, queue, jobId);
  if (record && stateOf(record.place) === "delayed") {
    await deleteJob(tx, queue, jobId, record);
    tx.event(queue.key, "removed", { jobId, prev: "delayed" });
  }
  tx.delete(schedulerKey(queue, id));
  return true;
}

/** Whether this is a scheduler's next job. Removing it would stop the scheduler. */
export async function isScheduled(tx: Tx, queue: QueueState, id: string, { repeatJobKey }: JobJson): Promise<boolean> {
  if (repeatJobKey === undefined) return false;
  const scheduler = await tx.get<Scheduler>(schedulerKey(queue, repeatJobKey));
  return scheduler !== undefined && id === jobIdOf(repeatJobKey, scheduler.next);
}

async function addNext(
  tx: Tx,
  queue: QueueState,
  schedulerId: string,
  { name, next, data = "{}" }: Scheduler,
  options: JobOptions,
  delay: number,
): Promise<void> {
  const id = jobIdOf(schedulerId, next);
  const opts = { ...options, delay, jobId: id };
  const { deduplication } = options;
  const job: JobJson = {
    name,
    data,
    opts,
    timestamp: tx.nowMs,
    repeatJobKey: schedulerId,
    ...(deduplication && { deduplicationId: deduplication.id }),
  };
  await storeJob(tx, queue, { id, job });
}

/** The next due time of an `every` scheduler, and its offset from a multiple of `every`. */
function nextTime(
  last: number | undefined,
  every: number,
  nowMs: number,
  offset: number,
  startDate: number | undefined,
): [next: number, offset: number] {
  const slot = Math.floor(nowMs / every) * every;
  let next: number;
  if (last !== undefined) {
    next = last + every;
    if (next < nowMs) next = slot + offset <= nowMs ? slot + offset + every : slot + offset;
  } else if (startDate) next = Math.max(startDate, nowMs);
  else if (offset > 0) next = slot + offset <= nowMs ? slot + offset + every : slot + offset;
  else next = nowMs;
  return [Math.floor(next), Math.floor(offset || next % every)];
}

function offsetOf(options: JobOptions): number {
  return options.repeat?.offset ?? 0;
}

function withoutEmpty<Fields extends object>(fields: Fields): Fields {
  return Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined && value !== null),
  ) as Fields;
}
