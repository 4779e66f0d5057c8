// Moves a job between states: updates its record and its place (schema.ts) in one transaction, and
// emits the event for the new state.
//
// An operator's delete, restore or import can part the two. The record is then right: an index key
// that it contradicts is deleted, and a missing one is written.

import { idOf, type JobRecord, type Lock, type Locks, type State, stateOf, timeOf } from "./schema.ts";
import type { QueueState } from "./queue-state.ts";
import type { Tx } from "./transaction.ts";

/** For an active job without a lock. It has expired, so the job stalls. */
const LOST_LOCK: Lock = { token: "", until: 0 };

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

/**
 * The job at a place from a scan or a head cache.
 * @returns undefined if it has moved on. A stale index key is then deleted in the background
 */
export async function findJobAt(
  tx: Tx,
  queue: QueueState,
  place: string,
  id = idOf(place),
): Promise<JobRecord | undefined> {
  const key = jobKey(queue, id);
  const wasRead = tx.reads.has(key);
  const cached = await findJob(tx, queue, id);
  if (cached?.place === place) return cached;
  // Either the cached record or the place is stale.
  const latest = await tx.reread<JobRecord>(key);
  if (latest?.place === place) return latest;
  // Otherwise a run of stale places would fill the transaction.
  if (!wasRead) tx.reads.delete(key);
  if (!tx.isDeleted(queue.keyOf(place))) queue.inBackground(dropIfStale(queue, id, place));
  return undefined;
}

/** Deletes an index key or a lock, unless the job's record names it. */
export async function dropIfStale(queue: QueueState, id: string, place: string): Promise<void> {
  if (!(await isIndexed(queue, id, place)) || (await isRecorded(queue, id, place))) return;
  await queue.run(async (tx) => {
    if ((await findJob(tx, queue, id))?.place === place) return;
    await leavePlace(tx, queue, id, place);
    queue.hasFoundDamage = true;
  });
}

/** Writes the index key or the lock that the job's record names, unless it exists. */
export async function indexIfMissing(queue: QueueState, id: string, place: string): Promise<void> {
  if ((await isIndexed(queue, id, place)) || !(await isRecorded(queue, id, place))) return;
  await queue.run(async (tx) => {
    if ((await findJob(tx, queue, id))?.place !== place) return;
    const key = queue.keyOf(place);
    if (stateOf(place) !== "active") tx.put(key, "");
    else if ((await tx.get<Locks>(key))?.[id]) return; // the same process has claimed it again
    else await tx.putField(key, id, LOST_LOCK);
    queue.hasFoundDamage = true;
  });
}

/** For a job that stands in for a new one. Without its index key, neither would run. */
export function expectToRun(tx: Tx, queue: QueueState, id: string, { place }: JobRecord): void {
  tx.afterCommit(() => queue.inBackground(indexIfMissing(queue, id, place)));
}

async function isRecorded(queue: QueueState, id: string, place: string): Promise<boolean> {
  const { value } = await queue.registry.cache.read(jobKey(queue, id));
  return (value as JobRecord | undefined)?.place === place;
}

async function isIndexed(queue: QueueState, id: string, place: string): Promise<boolean> {
  const value = await queue.get<Locks>(place);
  return value !== undefined && (stateOf(place) !== "active" || Object.hasOwn(value, id));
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
