// Removes jobs: `remove`, `drain`, `clean`, `obliterate`, and the collection of orphaned keys.
//
// Bulk removal is not atomic. Each job is a mutation of its own, and the batcher groups them.

import { releaseDeduplication } from "./deduplication.ts";
import { jobError } from "../errors.ts";
import { detachFromParent, release } from "./flows.ts";
import { deleteJob } from "./jobs.ts";
import {
  childrenPrefix,
  idOf,
  type JobRecord,
  largeKey,
  listingKey,
  type Locks,
  orderAt,
  PLACES,
  stateOf,
  timeText,
} from "../store/schema.ts";
import { findJob, jobKey } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import { isScheduled } from "./schedulers.ts";
import type { Tx } from "../store/transaction.ts";

const CHUNK_ITEMS = 500;

/** An async `map` that runs one chunk of items concurrently at a time. */
export async function mapInChunks<Item, Result>(
  items: readonly Item[],
  work: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (let at = 0; at < items.length; at += CHUNK_ITEMS)
    results.push(...(await Promise.all(items.slice(at, at + CHUNK_ITEMS).map(work))));
  return results;
}

/** A job in a flow, parsed from a key such as `bull:mail:7`. */
export interface Node {
  readonly queue: QueueState;
  readonly id: string;
}

export function parseNode(queue: QueueState, node: string): Node {
  const { prefix, queueName, id } = splitNode(node);
  return { queue: queue.registry.queue(`${prefix}:${queueName}`), id };
}

export function splitNode(node: string): { prefix: string; queueName: string; id: string } {
  // A prefix can have colons, and so can the ids of scheduled jobs.
  const scheduled = node.indexOf(":repeat:");
  const end = scheduled > 0 ? scheduled : node.lastIndexOf(":");
  const middle = node.lastIndexOf(":", end - 1);
  return {
    prefix: node.slice(0, Math.max(0, middle)),
    queueName: node.slice(middle + 1, end),
    id: node.slice(end + 1),
  };
}

async function childrenOf({ queue, id }: Node, states?: readonly string[]): Promise<Node[]> {
  const prefix = childrenPrefix(id);
  const keys = await queue.keys(prefix);
  const chosen = await mapInChunks(keys, async (key) => {
    if (!states) return true;
    const child = await queue.get<{ readonly state: string }>(key);
    return child !== undefined && states.includes(child.state);
  });
  return keys.filter((_, index) => chosen[index]).map((key) => parseNode(queue, key.slice(prefix.length)));
}

/** @returns false if the job is locked or, with `withChildren`, an unfinished descendant is */
export async function removeJob(queue: QueueState, id: string, withChildren: boolean): Promise<boolean> {
  const node = { queue, id };
  if (withChildren && (await hasLocked(node))) return false;
  const record = await queue.get<JobRecord>(`job/${id}`);
  const children = withChildren && record?.hasChildren ? await childrenOf(node) : [];
  const removed = await queue.run(async (tx) => {
    const found = await findJob(tx, queue, id);
    if (!found) return true;
    if (await isScheduled(tx, queue, id, found.job)) throw jobError("scheduled", id, "removeJob");
    if (stateOf(found.place) === "active") {
      const lock = (await tx.get<Locks>(queue.keyOf(found.place)))?.[id];
      if (lock && lock.until > tx.nowMs) return false;
    }
    await releaseDeduplication(tx, queue, id, found);
    await deleteJob(tx, queue, id, found);
    tx.event(queue.key, "removed", { jobId: id, prev: stateOf(found.place) });
    return true;
  });
  if (removed) await mapInChunks(children, (child) => removeTree(child));
  await queue.swept();
  return removed;
}

async function removeTree({ queue, id }: Node): Promise<void> {
  const children = await childrenOf({ queue, id });
  await queue.run(async (tx) => {
    const found = await findJob(tx, queue, id);
    if (!found) return;
    await releaseDeduplication(tx, queue, id, found);
    await deleteJob(tx, queue, id, found);
    tx.event(queue.key, "removed", { jobId: id, prev: stateOf(found.place) });
  });
  await mapInChunks(children, (child) => removeTree(child));
}

async function hasLocked(node: Node): Promise<boolean> {
  const record = await node.queue.get<JobRecord>(`job/${node.id}`);
  if (!record) return false;
  if (stateOf(record.place) === "active") {
    const lock = (await node.queue.get<Locks>(record.place))?.[node.id];
    return lock !== undefined && lock.until > node.queue.clock.nowMs();
  }
  if (!record.hasChildren) return false;
  const locked = await mapInChunks(await childrenOf(node, ["unprocessed"]), hasLocked);
  return locked.includes(true);
}

/** Removes the children that are neither finished nor locked. */
export async function removeUnprocessed(queue: QueueState, id: string): Promise<void> {
  await mapInChunks(await childrenOf({ queue, id }, ["unprocessed"]), async (child) => {
    const record = await child.queue.get<JobRecord>(`job/${child.id}`);
    if (!record || stateOf(record.place) === "failed") return;
    if (record.hasChildren) await removeUnprocessed(child.queue, child.id);
    if (!(await hasLocked(child))) await removeJob(child.queue, child.id, false).catch(() => false);
  });
}

/** Detaches a job from its parent. @returns false if the parent was not waiting for it */
export async function removeDependency(tx: Tx, queue: QueueState, id: string, parentKey: string): Promise<boolean> {
  const command = "removeChildDependency";
  const record = await findJob(tx, queue, id);
  if (!record) throw jobError("jobMissing", id, command);
  const { parent, parentKey: _, ...job } = record.job;
  const found =
    parent?.id === undefined ? undefined : await findJob(tx, queue.registry.queue(parent.queueKey), parent.id);
  if (!found) throw jobError("parentMissing", parentKey, command);
  const ready = await detachFromParent(tx, queue, id, record.job);
  if (ready === false) return false;
  if (ready !== true) await release(tx, ready.parents, ready.id, ready.record);
  tx.put(jobKey(queue, id), { ...record, job });
  return true;
}

export async function drain(queue: QueueState, withDelayed: boolean): Promise<void> {
  const places = [...(await queue.keys("wait/")), ...(withDelayed ? await queue.keys("delayed/") : [])];
  await mapInChunks(places, (place) => removeFrom(queue, place));
}

/** Removes a job if it is still at this place, and parents in its queue that waited only for it. */
async function removeFrom(
  queue: QueueState,
  place: string,
  isOld: (record: JobRecord) => boolean = () => true,
  id = idOf(place),
): Promise<boolean> {
  return await queue.run(async (tx) => {
    const record = await findJob(tx, queue, id);
    if (record?.place !== place || !isOld(record) || (await isScheduled(tx, queue, id, record.job))) return false;
    if (stateOf(place) === "active" && ((await tx.get<Locks>(queue.keyOf(place)))?.[id]?.until ?? 0) > tx.nowMs)
      return false;
    await releaseDeduplication(tx, queue, id, record);
    await deleteJob(tx, queue, id, record, true);
    return true;
  });
}

/** Removes a state's jobs up to `untilMs`. @param limit 0: no limit. @returns their ids */
export async function clean(queue: QueueState, state: string, untilMs: number, limit: number): Promise<string[]> {
  const removed: string[] = [];
  const most = limit > 0 ? limit : Infinity;
  if (state === "active") {
    for (const place of await queue.keys("active/"))
      for (const id of Object.keys((await queue.get<Locks>(place)) ?? {}))
        if (removed.length < most && (await removeFrom(queue, place, isOlder(untilMs), id))) removed.push(id);
  } else {
    const list = PLACES[state];
    const isFinished = state === "completed" || state === "failed";
    const range = isFinished ? { to: timeText(untilMs + 1), limit: limit || undefined } : {};
    const places = list ? await queue.keys(list.prefix, { ...list, ...range }) : [];
    for (let at = 0; at < places.length && removed.length < most; at += CHUNK_ITEMS) {
      const page = places.slice(at, at + Math.min(CHUNK_ITEMS, most - removed.length));
      const gone = await mapInChunks(page, (place) =>
        removeFrom(queue, place, isFinished ? undefined : isOlder(untilMs)),
      );
      removed.push(...page.filter((_, index) => gone[index]).map((place) => idOf(place)));
      at += page.length - CHUNK_ITEMS;
    }
  }
  await queue.run(async (tx) => tx.event(queue.key, "cleaned", { count: removed.length }));
  return removed;
}

function isOlder(untilMs: number): (record: JobRecord) => boolean {
  return ({ job }) => (job.finishedOn ?? job.processedOn ?? job.timestamp) <= untilMs;
}

/** Deletes the queue except for its events and `id`: other processes may still add jobs. */
export async function obliterate(queue: QueueState, isForced: boolean): Promise<void> {
  if ((await queue.meta())["paused"] === undefined) throw new Error("Cannot obliterate non-paused queue");
  const active = await queue.keys("active/");
  if (active.length > 0 && !isForced) throw new Error("Cannot obliterate queue with active jobs");
  // Parents in other queues must not wait for ever.
  await mapInChunks(await queue.keys("job/"), async (key) => {
    const id = key.slice("job/".length);
    const record = await queue.get<JobRecord>(key);
    if (record?.job.parent) await queue.run(async (tx) => await deleteJob(tx, queue, id, record, true));
  });
  const keys = (await queue.keys("")).filter((key) => key !== "id" && !key.startsWith("event/"));
  await queue.deleteAll(keys);
  await (await queue.registry.kv).delete(listingKey(queue.key), { found: false });
  queue.invalidate(keys);
}

/** Deletes keys that an interrupted add or sweep left without a job. @returns how many */
export async function removeOrphans(queue: QueueState, limit: number): Promise<number> {
  const jobs = new Set((await queue.keys("job/")).map((key) => key.slice("job/".length)));
  const orphans = await orphanedValues(queue);
  for (const key of [...(await queue.keys("log/")), ...(await queue.keys("child/"))])
    if (!jobs.has(decodeURIComponent(key.split("/")[1] as string))) orphans.push(key);
  const chosen = limit > 0 ? orphans.slice(0, limit) : orphans;
  await queue.deleteAll(chosen);
  return chosen.length;
}

/** A younger value may belong to a job that is being added. */
const ORPHAN_AGE_MS = 24 * 3_600_000;

/** The `large/…` keys that no record references. */
async function orphanedValues(queue: QueueState): Promise<string[]> {
  const orphans = new Set(await queue.keys("large/", { to: orderAt(queue.clock.nowMs() - ORPHAN_AGE_MS) }));
  if (orphans.size === 0) return [];
  // In this order, because jobs move from the first two lists to the third.
  for (const prefix of ["flow/", "next/", "job/", "child/"])
    for await (const entry of (await queue.registry.kv).scan({ prefix: queue.keyOf(prefix), values: true }))
      for (const [, name = ""] of entry.text().matchAll(/"large(?:Data|Result)":"([^"]+)"/g))
        orphans.delete(largeKey(name));
  return [...orphans];
}
