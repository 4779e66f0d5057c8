// Job schedulers: each adds its next job when the job before has started.
//
//   scheduler/ID   when the next job is due, and what all of its jobs have in common

import { jobError } from "../errors.ts";
import { deleteJob, storeJob } from "./jobs.ts";
import { checkJobId } from "../store/limits.ts";
import { type JobJson, type JobOptions, stateOf } from "../store/schema.ts";
import { findJob } from "../store/job-state.ts";
import type { SharedQueue } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

/** `scheduler/ID`, with BullMQ's own names */
export interface Scheduler {
  /** When the latest job that was added is due, in ms since 1970 */
  readonly next: number;
  /** How many jobs it has added */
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

/** What BullMQ says of a scheduler. */
export type SchedulerOptions = Partial<Omit<Scheduler, "next" | "ic" | "data" | "opts">> & { readonly name: string };

/** Jobs from earlier may have the same ids: so many are skipped. */
const SKIPPED_MAX = 32;

export function schedulerKey(queue: SharedQueue, id: string): string {
  return queue.name(`scheduler/${id}`);
}

function jobIdOf(id: string, atMs: number): string {
  return `repeat:${id}:${atMs}`;
}

/** Adds or changes a scheduler, and adds its next job. @returns the job's id, and its delay */
export async function putScheduler(
  tx: Tx,
  queue: SharedQueue,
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

/** The latest job of a scheduler has started: adds the next one. @returns its id */
export async function continueScheduler(
  tx: Tx,
  queue: SharedQueue,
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

export async function removeScheduler(tx: Tx, queue: SharedQueue, id: string): Promise<boolean> {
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

/** Whether the job is the next one of a scheduler. Without it, the scheduler would stop. */
export async function isScheduled(tx: Tx, queue: SharedQueue, id: string, { repeatJobKey }: JobJson): Promise<boolean> {
  if (repeatJobKey === undefined) return false;
  const scheduler = await tx.get<Scheduler>(schedulerKey(queue, repeatJobKey));
  return scheduler !== undefined && id === jobIdOf(repeatJobKey, scheduler.next);
}

async function addNext(
  tx: Tx,
  queue: SharedQueue,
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

/** When a scheduler with `every` is due next, and how far that is from a whole multiple. */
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
