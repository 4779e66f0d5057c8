// A job is in one place: a key among the jobs that wait, are delayed, have finished and so on, or
// the list of jobs that a process works on. This file moves jobs from one place to another.

import { type JobRecord, type State, stateOf, timeOf } from "./schema.ts";
import type { SharedQueue } from "./queue-state.ts";
import type { Tx } from "./transaction.ts";

export function jobKey(queue: SharedQueue, id: string): string {
  return queue.name(`job/${id}`);
}

/** How flows name a job: `bull:mail:7`. */
export function nodeKey(queue: SharedQueue, id: string): string {
  return `${queue.key}:${id}`;
}

export async function findJob(tx: Tx, queue: SharedQueue, id: string): Promise<JobRecord | undefined> {
  return await tx.get<JobRecord>(jobKey(queue, id));
}

/** Tells that a job has got to a place where it waits. */
export function tell(tx: Tx, queue: SharedQueue, id: string, place: string, prev?: State): void {
  const state = stateOf(place);
  if (state === "delayed") tx.event(queue.key, state, { jobId: id, delay: timeOf(place) });
  else if (state === "waiting-children") tx.event(queue.key, state, { jobId: id, prev });
  else tx.event(queue.key, "waiting", { jobId: id, prev });
}

/** Writes a job that is at a new place, or has changed. */
export async function moveJob(tx: Tx, queue: SharedQueue, id: string, from: string, record: JobRecord): Promise<void> {
  tx.put(jobKey(queue, id), record);
  if (record.place === from) return;
  await leave(tx, queue, id, from);
  if (stateOf(record.place) !== "active") tx.put(queue.name(record.place), "");
}

/** The job is in this place no more. */
export async function leave(tx: Tx, queue: SharedQueue, id: string, place: string): Promise<void> {
  if (stateOf(place) !== "active") {
    tx.delete(queue.name(place));
    return;
  }
  await tx.putField(queue.name(place), id, undefined);
}
