// Job schedulers (repeatable jobs): each adds its next job when the previous one starts.
//
//   scheduler/ID   the next due time, and the job template

import { jobError } from "../errors.ts";
import { deleteJob, storeJob } from "./jobs.ts";
import { numberOf, withoutNulls } from "../options.ts";
import { checkDetails, checkJobId, isLarge, storedBytes } from "../store/limits.ts";
import { type JobJson, type JobOptions, type JobRecord, largeName, type Meta, stateOf } from "../store/schema.ts";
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
  /** The name under `large/`, if the data is not inline */
  readonly largeData?: string;
}

interface NextJob {
  readonly options: JobOptions;
  /** The name under `large/` for the job's own copy of large data. Reruns overwrite that key. */
  readonly copy: string;
}

export type SchedulerOptions = Partial<Omit<Scheduler, "next" | "ic" | "data" | "opts" | "largeData">> & {
  readonly name: string;
};

/** How many time slots may be skipped because earlier jobs still have their ids. */
const SKIPPED_MAX = 32;
/** Larger data is stored under `large/`. */
const INLINE_BYTES_MAX = 128 * 1024;

export function schedulerKey(queue: QueueState, id: string): string {
  return queue.keyOf(`scheduler/${id}`);
}

function jobIdOf(id: string, atMs: number): string {
  return `repeat:${id}:${atMs}`;
}

/** Upserts a scheduler, and adds its next job. @returns the job's id and delay */
export async function upsertScheduler(
  queue: QueueState,
  id: string,
  nextMs: number,
  options: SchedulerOptions,
  template: { readonly data: string; readonly opts: JobOptions },
  jobOptions: JobOptions,
): Promise<[string, number]> {
  checkJobId(queue, jobIdOf(id, queue.clock.nowMs()), "the id of a scheduler");
  checkDetails({ name: options.name, opts: jobOptions });
  const { data } = template;
  const opts = withoutNulls(template.opts);
  const largeData = storedBytes(data) > INLINE_BYTES_MAX ? largeName(queue.registry.process) : undefined;
  if (largeData !== undefined) await queue.putLarge(largeData, data);
  const stored = {
    ...(largeData === undefined ? data !== "{}" && { data } : { largeData }),
    ...(Object.keys(opts).length > 0 && { opts: JSON.stringify(opts) }),
  };
  const next = { options: jobOptions, copy: largeName(queue.registry.process) };
  return await queue.run((tx) =>
    replaceScheduler(tx, queue, id, nextMs, { ...withoutNulls(options), ...stored }, next),
  );
}

async function replaceScheduler(
  tx: Tx,
  queue: QueueState,
  id: string,
  nextMs: number,
  wanted: Omit<Scheduler, "next" | "ic">,
  nextJob: NextJob,
): Promise<[string, number]> {
  const every = numberOf(wanted.every);
  const before = await tx.get<Scheduler>(schedulerKey(queue, id));
  // As on Redis, an `every` that comes as text restarts the schedule.
  const last = every && numberOf(before?.every) === wanted.every ? before?.next : undefined;
  let [next, offset] = [nextMs, numberOf(wanted.offset)];
  if (every) [next, offset] = nextTime(last, every, tx.nowMs, offset, wanted.startDate);

  const current = before && jobIdOf(id, before.next);
  const record = current === undefined ? undefined : await findJob(tx, queue, current);
  const state = record && stateOf(record.place);
  // Redis leaves the waiting job of a paused queue alone.
  const isPaused = state === "wait" && (await tx.get<Meta>(queue.keyOf("meta")))?.["paused"] !== undefined;
  const isReplaced = !isPaused && (state === "delayed" || state === "wait" || state === "prioritized");
  if (isReplaced) {
    await deleteJob(tx, queue, current as string, record as JobRecord);
    next = last ?? next;
  }

  for (let skipped = 0; await findJob(tx, queue, jobIdOf(id, next)); skipped++) {
    if (!every && !isReplaced) throw jobError("nextExists", id, "addJobScheduler");
    if (skipped === SKIPPED_MAX) throw jobError("slotsTaken", id, "addJobScheduler");
    next = every ? next + every : (before?.next ?? next); // the id of the job that was replaced is free
  }

  const knownOffset = isReplaced && wanted.offset === undefined ? before?.offset : offset;
  const scheduler: Scheduler = {
    ...wanted,
    ...(every && { every }),
    ...(knownOffset !== undefined && { offset: knownOffset }),
    next,
    ic: before?.ic ?? 1,
  };
  tx.put(schedulerKey(queue, id), scheduler);
  tx.afterCommit(() => queue.sweep(id, { largeData: before?.largeData }));
  return await addNext(tx, queue, id, scheduler, nextJob);
}

/** Adds the next job, if `producerId` is the scheduler's latest one. @returns the new id */
export async function advanceScheduler(
  queue: QueueState,
  id: string,
  nextMs: number,
  options: JobOptions,
  producerId: string | undefined,
): Promise<string | null> {
  const nextJob = { options, copy: largeName(queue.registry.process) };
  return await queue.run(async (tx) => {
    const scheduler = await tx.get<Scheduler>(schedulerKey(queue, id));
    const last = scheduler && (await dueTimeIfLatest(tx, queue, id, scheduler, producerId));
    if (!scheduler || last === undefined) return null;
    const every = numberOf(scheduler.every ?? options.repeat?.every);
    const offset = numberOf(scheduler.offset ?? options.repeat?.offset);
    const next = every ? nextTime(last, every, tx.nowMs, offset, scheduler.startDate)[0] : nextMs;
    const nextId = jobIdOf(id, next);
    const existing = await findJob(tx, queue, nextId);
    // After an import has set the scheduler back, its newer job continues the series.
    const isAdopted = existing !== undefined && next > last && isUnstarted(existing);
    if (existing && !isAdopted) {
      tx.event(queue.key, "duplicated", { jobId: nextId });
      return null;
    }
    const after = { ...scheduler, next, ic: scheduler.ic + 1 };
    tx.put(schedulerKey(queue, id), after);
    if (!isAdopted) await addNext(tx, queue, id, after, nextJob);
    return nextId;
  });
}

/**
 * The due time of the job that continues a series. That is the one which its scheduler names. But
 * an import can set the scheduler back to a job that has run, and then a later job takes its place.
 */
async function dueTimeIfLatest(
  tx: Tx,
  queue: QueueState,
  id: string,
  { next }: Scheduler,
  jobId = "",
): Promise<number | undefined> {
  const dueAtMs = Number(jobId.slice(jobId.lastIndexOf(":") + 1));
  if (jobId !== jobIdOf(id, dueAtMs) || dueAtMs < next) return undefined;
  if (dueAtMs === next) return next;
  const named = await findJob(tx, queue, jobIdOf(id, next));
  return named && named.job.attemptsStarted === undefined ? undefined : dueAtMs;
}

function isUnstarted({ job, place }: JobRecord): boolean {
  return stateOf(place) === "delayed" && job.attemptsStarted === undefined;
}

/** The fields of a scheduler, as BullMQ reads them. */
export async function readScheduler(
  queue: QueueState,
  { next: _, largeData, ...fields }: Scheduler,
): Promise<Record<string, string>> {
  const texts = Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, String(value)]));
  return largeData === undefined ? texts : { ...texts, data: (await queue.getLarge(largeData)) ?? "null" };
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
  tx.afterCommit(() => queue.sweep(id, { largeData: scheduler.largeData }));
  return true;
}

/** Whether this is a scheduler's next job. Removing it would stop the scheduler. */
export async function isScheduled(tx: Tx, queue: QueueState, id: string, { repeatJobKey }: JobJson): Promise<boolean> {
  if (repeatJobKey === undefined) return false;
  const scheduler = await tx.get<Scheduler>(schedulerKey(queue, repeatJobKey));
  return scheduler !== undefined && id === jobIdOf(repeatJobKey, scheduler.next);
}

/** @returns the job's id and delay */
async function addNext(
  tx: Tx,
  queue: QueueState,
  schedulerId: string,
  { name, next, data = "{}", largeData }: Scheduler,
  { options, copy }: NextJob,
): Promise<[string, number]> {
  const id = jobIdOf(schedulerId, next);
  const delay = Math.max(0, next - tx.nowMs);
  const isSeparate = largeData !== undefined || isLarge(data);
  const text = largeData === undefined ? data : await queue.getLarge(largeData);
  if (isSeparate && text !== undefined) await queue.putLarge(copy, text);
  const { deduplication } = options;
  const job: JobJson = {
    name,
    data: isSeparate ? "" : data,
    opts: { ...options, delay, jobId: id } as JobOptions,
    timestamp: tx.nowMs,
    repeatJobKey: schedulerId,
    ...(deduplication && { deduplicationId: deduplication.id }),
  };
  await storeJob(tx, queue, { id, job, ...(isSeparate && { largeData: copy }) });
  return [id, delay];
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
