// Moves a job between states: updates its record and its place (schema.ts) in one transaction, and
// emits the event for the new state.

import { idOf, type JobRecord, type State, stateOf, timeOf } from "./schema.ts";
import type { QueueState } from "./queue-state.ts";
import type { Tx } from "./transaction.ts";

export function jobKey(queue: QueueState, id: string): string {
  return queue.keyOf(`job/${id}`);
}

/** A job's key in a flow, such as `bull:mail:7`. */
export function nodeKey(queue: QueueState, id: string): string {
  return `${queue.key}:${id}`;
}

export async function findJob(tx: Tx, queue: QueueState, id: string): Promise<JobRecord | undefined> {
  return await tx.get<JobRecord>(jobKey(queue, id));
}

/** The job at a place from a scan or a head cache. @returns undefined if it has moved on */
export async function findJobAt(
  tx: Tx,
  queue: QueueState,
  place: string,
  id = idOf(place),
): Promise<JobRecord | undefined> {
  const cached = await findJob(tx, queue, id);
  if (cached?.place === place) return cached;
  // Either the cached record or the place is stale.
  const latest = await tx.reread<JobRecord>(jobKey(queue, id));
  return latest?.place === place ? latest : undefined;
}

/** Emits `waiting`, `delayed` or `waiting-children`, depending on the place. */
export function emitState(tx: Tx, queue: QueueState, id: string, place: string, prev?: State): void {
  const state = stateOf(place);
  if (state === "delayed") tx.event(queue.key, state, { jobId: id, delay: timeOf(place) });
  else if (state === "waiting-children") tx.event(queue.key, state, { jobId: id, prev });
  else tx.event(queue.key, "waiting", { jobId: id, prev });
}

/** Writes the record, and moves the index key if the place changed. The caller writes locks. */
export async function moveJob(tx: Tx, queue: QueueState, id: string, from: string, record: JobRecord): Promise<void> {
  tx.put(jobKey(queue, id), record);
  if (record.place === from) return;
  await leavePlace(tx, queue, id, from);
  if (stateOf(record.place) !== "active") tx.put(queue.keyOf(record.place), "");
}

/** Deletes the job's index key, or its lock if it is active. */
export async function leavePlace(tx: Tx, queue: QueueState, id: string, place: string): Promise<void> {
  if (stateOf(place) !== "active") {
    tx.delete(queue.keyOf(place));
    return;
  }
  await tx.putField(queue.keyOf(place), id, undefined);
}

/** The places that the transaction adds to a list. The head cache gets them after the commit. */
export function writtenPlaces(tx: Tx, queue: QueueState, list: string): string[] {
  const prefix = queue.keyOf(list);
  const places: string[] = [];
  for (const [key, { value }] of tx.writes)
    if (value === "" && key.startsWith(prefix)) places.push(key.slice(prefix.length - list.length));
  return places;
}
