// Lets jobs wait again, or elsewhere: finished ones, delayed ones, and those whose worker has died.

import { jobError } from "../errors.ts";
import { reattachToParent } from "./flows.ts";
import {
  idOf,
  type JobJson,
  type JobRecord,
  type Locks,
  type Meta,
  stateOf,
  timePlace,
  timeText,
  waitPlace,
} from "../store/schema.ts";
import { findJob, jobKey, moveJob, tell } from "../store/job-state.ts";
import type { SharedQueue } from "../store/queue-state.ts";
import { forEach } from "./remove.ts";
import { type Scheduler, schedulerKey } from "./schedulers.ts";
import type { Tx } from "../store/transaction.ts";

async function jobIn(tx: Tx, queue: SharedQueue, id: string, state: string, command: string): Promise<JobRecord> {
  const record = await findJob(tx, queue, id);
  if (!record) throw jobError("jobMissing", id, command);
  if (stateOf(record.place) !== state) throw jobError("notInState", id, command, state);
  return record;
}

/** @param forget Fields that the job loses */
export async function runAgain(
  tx: Tx,
  queue: SharedQueue,
  id: string,
  state: "completed" | "failed",
  forget: readonly (keyof JobJson)[] = [],
  isFirst = false,
): Promise<void> {
  const { largeResult, ...record } = await jobIn(tx, queue, id, state, "reprocessJob");
  tx.afterwards(() => queue.sweep(id, { largeResult }));
  const job = { ...record.job };
  for (const name of ["finishedOn", "processedOn", "returnvalue", "failedReason", ...forget] as const) delete job[name];
  const place = waitPlace(id, job.priority, isFirst);
  await moveJob(tx, queue, id, record.place, { ...record, place, job });
  await reattachToParent(tx, queue, id, job);
  tell(tx, queue, id, place, state);
}

/**
 * A job that finishes meanwhile does not run again. @param together How many jobs are moved at a time
 */
export async function runAllAgain(
  queue: SharedQueue,
  state: "completed" | "failed",
  together: number,
  untilMs: number,
): Promise<void> {
  await moveAll(queue, `${state}/`, together, timeText(untilMs + 1), (tx, id) => runAgain(tx, queue, id, state));
}

export async function promote(tx: Tx, queue: SharedQueue, id: string): Promise<void> {
  const record = await jobIn(tx, queue, id, "delayed", "promote");
  const place = waitPlace(id, record.job.priority);
  await moveJob(tx, queue, id, record.place, { ...record, place, job: { ...record.job, delay: 0 } });
  tell(tx, queue, id, place, "delayed");
}

export async function promoteAll(queue: SharedQueue, together: number): Promise<void> {
  await moveAll(queue, "delayed/", together, undefined, (tx, id) => promote(tx, queue, id));
}

async function moveAll(
  queue: SharedQueue,
  list: string,
  together: number,
  to: string | undefined,
  move: (tx: Tx, id: string) => Promise<void>,
): Promise<void> {
  let places: string[];
  do {
    places = await queue.keys(list, { to, limit: together });
    await forEach(places, (place) =>
      queue.run(async (tx) => {
        if ((await findJob(tx, queue, idOf(place)))?.place === place) await move(tx, idOf(place));
      }),
    );
  } while (places.length === together);
}

export async function changeDelay(tx: Tx, queue: SharedQueue, id: string, delay: number): Promise<void> {
  const record = await jobIn(tx, queue, id, "delayed", "changeDelay");
  const place = timePlace("delayed", id, tx.nowMs + delay);
  await moveJob(tx, queue, id, record.place, { ...record, place, job: { ...record.job, delay } });
  tell(tx, queue, id, place);
}

export async function changePriority(
  tx: Tx,
  queue: SharedQueue,
  id: string,
  priority: number,
  isFirst: boolean,
): Promise<void> {
  const record = await findJob(tx, queue, id);
  if (!record) throw jobError("jobMissing", id, "changePriority");
  const waits = record.place.startsWith("wait/");
  const place = waits ? waitPlace(id, priority, isFirst) : record.place;
  await moveJob(tx, queue, id, record.place, { ...record, place, job: { ...record.job, priority } });
}

/** Changes what does not decide where the job is. */
export async function updateJob(
  tx: Tx,
  queue: SharedQueue,
  id: string,
  command: string,
  change: (record: JobRecord) => JobRecord,
): Promise<void> {
  const record = await findJob(tx, queue, id);
  if (!record) throw jobError("jobMissing", id, command);
  tx.put(jobKey(queue, id), change(record));
}

/**
 * Finds jobs whose worker has died, and lets them wait.
 *
 * A lock ends by the clock of its worker. So that a wrong clock does no harm, it must also have
 * been the same when this process looked before.
 */
export class StalledJobs {
  /** When the locks ended that were there the last time. */
  #seen = new Map<string, number>();
  #looksAgainAtMs = 0;

  /** @returns the jobs that wait now */
  async recover(queue: SharedQueue, intervalMs: number, stalledMax: number): Promise<string[]> {
    const nowMs = Date.now();
    if (nowMs < this.#looksAgainAtMs) return [];
    this.#looksAgainAtMs = nowMs + intervalMs;
    const seen = new Map<string, number>();
    const suspects: string[] = [];
    for (const place of await queue.keys("active/")) {
      for (const [id, { until }] of Object.entries((await queue.get<Locks>(place)) ?? {})) {
        if (until <= nowMs && this.#seen.get(id) === until) suspects.push(id);
        else seen.set(id, until);
      }
    }
    this.#seen = seen;
    const moved = await forEach(suspects, (id) => queue.run((tx) => recover(tx, queue, id, stalledMax)));
    return suspects.filter((_, index) => moved[index]);
  }
}

async function recover(tx: Tx, queue: SharedQueue, id: string, stalledMax: number): Promise<boolean> {
  const record = await findJob(tx, queue, id);
  if (!record || stateOf(record.place) !== "active") return false;
  const lock = (await tx.get<Locks>(queue.name(record.place)))?.[id];
  if (lock && lock.until > tx.nowMs) return false;
  const stalledCounter = (record.job.stalledCounter ?? 0) + 1;
  const { repeatJobKey } = record.job;
  const repeats =
    repeatJobKey !== undefined && (await tx.get<Scheduler>(schedulerKey(queue, repeatJobKey))) !== undefined;
  const isTooMany = stalledCounter > stalledMax && !repeats;
  const job: JobJson = {
    ...record.job,
    stalledCounter,
    // The next worker reads this, and lets the job fail.
    ...(isTooMany && { deferredFailure: "job stalled more than allowable limit" }),
  };
  const place = waitPlace(id, 0, true);
  await moveJob(tx, queue, id, record.place, { ...record, place, job });
  tell(tx, queue, id, place, "active");
  tx.event(queue.key, "stalled", { jobId: id });
  return true;
}

export async function changeMeta(
  queue: SharedQueue,
  change: (meta: Record<string, string | number>) => string | undefined,
): Promise<void> {
  await queue.run(async (tx) => {
    const meta = { ...(await tx.get<Meta>(queue.name("meta"))) };
    const event = change(meta);
    tx.put(queue.name("meta"), meta);
    if (event !== undefined) tx.event(queue.key, event);
  });
}
