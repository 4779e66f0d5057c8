// Requeues finished and delayed jobs. Also updates a job's delay, priority and other fields, and
// the queue's metadata.

import { jobError } from "../errors.ts";
import { mapInChunks } from "../../common.ts";
import { reattachToParent } from "./flows.ts";
import { numberOf } from "../options.ts";
import { promoteJob } from "./promote.ts";
import {
  idOf,
  type JobJson,
  type JobRecord,
  type Meta,
  stateOf,
  timePlace,
  timeText,
  waitPlace,
} from "../store/schema.ts";
import { emitState, findJob, findJobAt, jobKey, moveJob } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

const PAGE_JOBS = 1_000;

async function jobIn(tx: Tx, queue: QueueState, id: string, state: string, command: string): Promise<JobRecord> {
  const record = await findJob(tx, queue, id);
  if (!record) throw jobError("jobMissing", id, command);
  if (stateOf(record.place) !== state) throw jobError("notInState", id, command, state);
  return record;
}

/** @param reset Further fields to clear */
export async function reprocessJob(
  tx: Tx,
  queue: QueueState,
  id: string,
  state: "completed" | "failed",
  reset: readonly (keyof JobJson)[],
  isLifo: boolean,
): Promise<void> {
  const record = await jobIn(tx, queue, id, state, "reprocessJob");
  const priority = numberOf(record.job.priority);
  await requeue(tx, queue, id, record, waitPlace(id, priority, isLifo && priority === 0), reset);
}

async function requeue(
  tx: Tx,
  queue: QueueState,
  id: string,
  { largeResult, ...record }: JobRecord,
  place: string,
  reset: readonly (keyof JobJson)[] = [],
): Promise<void> {
  const state = stateOf(record.place) === "failed" ? "failed" : "completed";
  tx.afterCommit(() => queue.sweep(id, { largeResult }));
  const job = { ...record.job };
  const result = state === "failed" ? "failedReason" : "returnvalue";
  for (const name of ["finishedOn", "processedOn", result, ...reset] as const) delete job[name];
  await moveJob(tx, queue, id, record.place, { ...record, place, job });
  await reattachToParent(tx, queue, id, job, state);
  emitState(tx, queue, id, place, state);
}

/**
 * Retries the jobs that finished up to `untilMs`, so one that finishes again is not repeated. As on
 * Redis, those of one priority wait in that order.
 */
export async function reprocessAll(queue: QueueState, state: "completed" | "failed", untilMs: number): Promise<void> {
  await moveAll(queue, `${state}/`, timeText(untilMs + 1), (tx, id, record) =>
    requeue(tx, queue, id, record, waitPlace(id, record.job.priority)),
  );
}

export async function promote(tx: Tx, queue: QueueState, id: string): Promise<void> {
  const record = await findJob(tx, queue, id);
  if (!record || stateOf(record.place) !== "delayed") throw jobError("notInState", id, "promote", "delayed");
  await promoteJob(tx, queue, id, record);
}

/** As on Redis, jobs of one priority wait in the order of their due times, and keep their `delay`. */
export async function promoteAll(queue: QueueState): Promise<void> {
  await moveAll(queue, "delayed/", undefined, async (tx, id, record) => {
    const place = waitPlace(id, record.job.priority);
    await moveJob(tx, queue, id, record.place, { ...record, place });
    emitState(tx, queue, id, place, "delayed");
  });
}

/** Each job is a mutation of its own, so the batcher fills transactions by keys and by bytes. */
async function moveAll(
  queue: QueueState,
  list: string,
  to: string | undefined,
  move: (tx: Tx, id: string, record: JobRecord) => Promise<void>,
): Promise<void> {
  let places: string[] = [];
  do {
    // A stale index key may still be there, so the next page does not start over.
    places = await queue.keys(list, { from: places.at(-1)?.slice(list.length), to, limit: PAGE_JOBS });
    await mapInChunks(places, (place) =>
      queue.run(async (tx) => {
        const record = await findJobAt(tx, queue, place);
        if (record) await move(tx, idOf(place), record);
      }),
    );
  } while (places.length === PAGE_JOBS);
}

export async function changeDelay(tx: Tx, queue: QueueState, id: string, delay: number): Promise<void> {
  const record = await jobIn(tx, queue, id, "delayed", "changeDelay");
  const place = timePlace("delayed", id, tx.nowMs + Math.max(0, delay));
  await moveJob(tx, queue, id, record.place, { ...record, place, job: { ...record.job, delay } });
  emitState(tx, queue, id, place);
}

export async function changePriority(
  tx: Tx,
  queue: QueueState,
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

/** Updates fields that do not affect the job's place. */
export async function updateJob(
  tx: Tx,
  queue: QueueState,
  id: string,
  command: string,
  change: (record: JobRecord) => JobRecord,
): Promise<void> {
  const record = await findJob(tx, queue, id);
  if (!record) throw jobError("jobMissing", id, command);
  tx.put(jobKey(queue, id), change(record));
}

export type MetaChange = (meta: Record<string, string | number>) => string | undefined;

export async function changeMeta(queue: QueueState, change: MetaChange): Promise<void> {
  await queue.run(async (tx) => {
    const meta = { ...(await tx.get<Meta>(queue.keyOf("meta"))) };
    const event = change(meta);
    tx.put(queue.keyOf("meta"), meta);
    if (event !== undefined) tx.event(queue.key, event);
  });
}
