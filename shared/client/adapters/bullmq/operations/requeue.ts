// Requeues finished and delayed jobs. Also updates a job's delay, priority and other fields, and
// the queue's metadata.

import { jobError } from "../errors.ts";
import { reattachToParent } from "./flows.ts";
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
import { emitState, findJob, jobKey, moveJob } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import { mapInChunks } from "./remove.ts";
import type { Tx } from "../store/transaction.ts";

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
  reset: readonly (keyof JobJson)[] = [],
  isFirst = false,
): Promise<void> {
  const { largeResult, ...record } = await jobIn(tx, queue, id, state, "reprocessJob");
  tx.afterCommit(() => queue.sweep(id, { largeResult }));
  const job = { ...record.job };
  for (const name of ["finishedOn", "processedOn", "returnvalue", "failedReason", ...reset] as const) delete job[name];
  const place = waitPlace(id, job.priority, isFirst);
  await moveJob(tx, queue, id, record.place, { ...record, place, job });
  await reattachToParent(tx, queue, id, job);
  emitState(tx, queue, id, place, state);
}

/** Retries the jobs that finished up to `untilMs`, so one that finishes again is not repeated. */
export async function reprocessAll(
  queue: QueueState,
  state: "completed" | "failed",
  batchSize: number,
  untilMs: number,
): Promise<void> {
  await moveAll(queue, `${state}/`, batchSize, timeText(untilMs + 1), (tx, id) => reprocessJob(tx, queue, id, state));
}

export async function promote(tx: Tx, queue: QueueState, id: string): Promise<void> {
  const record = await jobIn(tx, queue, id, "delayed", "promote");
  const place = waitPlace(id, record.job.priority);
  await moveJob(tx, queue, id, record.place, { ...record, place, job: { ...record.job, delay: 0 } });
  emitState(tx, queue, id, place, "delayed");
}

export async function promoteAll(queue: QueueState, batchSize: number): Promise<void> {
  await moveAll(queue, "delayed/", batchSize, undefined, (tx, id) => promote(tx, queue, id));
}

async function moveAll(
  queue: QueueState,
  list: string,
  batchSize: number,
  to: string | undefined,
  move: (tx: Tx, id: string) => Promise<void>,
): Promise<void> {
  let places: string[];
  do {
    places = await queue.keys(list, { to, limit: batchSize });
    await mapInChunks(places, (place) =>
      queue.run(async (tx) => {
        if ((await findJob(tx, queue, idOf(place)))?.place === place) await move(tx, idOf(place));
      }),
    );
  } while (places.length === batchSize);
}

export async function changeDelay(tx: Tx, queue: QueueState, id: string, delay: number): Promise<void> {
  const record = await jobIn(tx, queue, id, "delayed", "changeDelay");
  const place = timePlace("delayed", id, tx.nowMs + delay);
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

export async function changeMeta(
  queue: QueueState,
  change: (meta: Record<string, string | number>) => string | undefined,
): Promise<void> {
  await queue.run(async (tx) => {
    const meta = { ...(await tx.get<Meta>(queue.keyOf("meta"))) };
    const event = change(meta);
    tx.put(queue.keyOf("meta"), meta);
    if (event !== undefined) tx.event(queue.key, event);
  });
}
