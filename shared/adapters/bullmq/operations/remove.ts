// Removes jobs: `remove`, `drain`, `clean`, `obliterate`, and the cleanup of orphaned keys.
//
// Bulk removal is not atomic. Each job is a mutation of its own, and the batcher groups them.

import { mapInChunks } from "../../common.ts";
import { releaseDeduplication } from "./deduplication.ts";
import { jobError } from "../errors.ts";
import { detachFromParent, type Ready, wakeParent } from "./flows.ts";
import { deleteJob, dropJob } from "./jobs.ts";
import {
  childrenPrefix,
  idOf,
  type JobRecord,
  largeKey,
  type ListedPlaces,
  listingKey,
  type Locks,
  orderAt,
  PLACES,
  stateOf,
  timeText,
} from "../store/schema.ts";
import { undefinedIfForbidden } from "../store/connection.ts";
import { findJob, findJobAt, jobKey } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import { isScheduled } from "./schedulers.ts";
import type { Tx } from "../store/transaction.ts";

/** Generations of a flow that one transaction removes. Each has up to five keys. */
const LEVELS_MAX = 16;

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
  const isTreeLocked = withChildren && (await hasLocked(node));
  const record = await queue.get<JobRecord>(`job/${id}`);
  const children = withChildren && record?.hasChildren ? await childrenOf(node) : [];
  const removed = await queue.run(async (tx) => {
    const found = await findJob(tx, queue, id);
    if (!found) return true;
    if (await isScheduled(tx, queue, id, found.job)) throw jobError("scheduled", id, "removeJob");
    if (isTreeLocked || (await isLocked(tx, queue, id, found))) return false;
    await removeOne(tx, queue, id, found);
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
    if (found) await removeOne(tx, queue, id, found);
  });
  await mapInChunks(children, (child) => removeTree(child));
  await queue.swept();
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

/** Removes the descendants that are neither finished nor locked. */
export async function removeUnprocessed(queue: QueueState, id: string): Promise<void> {
  await mapInChunks(await childrenOf({ queue, id }, ["unprocessed"]), removeUnprocessedTree);
}

async function removeUnprocessedTree({ queue, id }: Node): Promise<void> {
  const children = await childrenOf({ queue, id }, ["unprocessed"]);
  const isRemoved = await queue.run(async (tx) => {
    const found = await findJob(tx, queue, id);
    if (!found || stateOf(found.place) === "failed" || (await isLocked(tx, queue, id, found))) return false;
    await removeOne(tx, queue, id, found);
    return true;
  });
  if (isRemoved) await mapInChunks(children, removeUnprocessedTree);
  await queue.swept();
}

async function removeOne(tx: Tx, queue: QueueState, id: string, record: JobRecord): Promise<void> {
  await releaseDeduplication(tx, queue, id, record);
  await deleteJob(tx, queue, id, record);
  tx.event(queue.key, "removed", { jobId: id, prev: stateOf(record.place) });
}

async function isLocked(tx: Tx, queue: QueueState, id: string, { place }: JobRecord): Promise<boolean> {
  return stateOf(place) === "active" && ((await tx.get<Locks>(queue.keyOf(place)))?.[id]?.until ?? 0) > tx.nowMs;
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
  if (ready !== true) await wakeParent(tx, ready);
  tx.put(jobKey(queue, id), { ...record, job });
  return true;
}

export async function drain(queue: QueueState, withDelayed: boolean): Promise<void> {
  // In the order of Redis, which decides the order of the parents that this wakes.
  for (const state of withDelayed ? ["wait", "delayed", "prioritized"] : ["wait", "prioritized"]) {
    const list = PLACES[state] as ListedPlaces;
    const places = await queue.keys(list.prefix, { ...list, reverse: state === "wait" });
    await mapInChunks(places, (place) =>
      removeFrom(queue, place, (tx, id, { job }) => isScheduled(tx, queue, id, job)),
    );
  }
  await queue.swept();
}

/** Removes a job if it is still at this place, and parents in its queue that waited only for it. */
async function removeFrom(
  queue: QueueState,
  place: string,
  isSpared: (tx: Tx, id: string, record: JobRecord) => Promise<boolean>,
  id = idOf(place),
): Promise<boolean> {
  const { isRemoved, next } = await queue.run(async (tx) => {
    const record = await findJobAt(tx, queue, place, id);
    if (!record || (await isSpared(tx, id, record))) return { isRemoved: false };
    return { isRemoved: true, next: await removeUpwards(tx, { parents: queue, id, record }) };
  });
  if (next !== undefined) await removeFrom(queue, next, async (_tx, _id, { pending = 0 }) => pending > 0);
  return isRemoved;
}

/** @returns the place of the next ancestor to remove, if there are too many for one transaction */
async function removeUpwards(tx: Tx, first: Ready): Promise<string | undefined> {
  const queue = first.parents;
  let next: Ready | undefined = first;
  for (let level = 0; next?.parents === queue; level++) {
    if (level === LEVELS_MAX) return next.record.place;
    await releaseDeduplication(tx, queue, next.id, next.record);
    next = await dropJob(tx, queue, next.id, next.record);
  }
  if (next) await wakeParent(tx, next, false);
  return undefined;
}

/**
 * Removes a state's jobs up to `untilMs`.
 * @param limit As on Redis, only so many of the first jobs are examined. 0: all
 * @returns their ids
 */
export async function clean(queue: QueueState, state: string, untilMs: number, limit: number): Promise<string[]> {
  const isFinished = state === "completed" || state === "failed";
  const isSpared = async (tx: Tx, id: string, record: JobRecord): Promise<boolean> => {
    if (isFinished) return false;
    const { timestamp, processedOn = timestamp } = record.job;
    if ((state === "prioritized" ? timestamp : processedOn) > untilMs) return true;
    return (await isScheduled(tx, queue, id, record.job)) || (await isLocked(tx, queue, id, record));
  };
  const jobs: [place: string, id: string][] = [];
  const list = PLACES[state];
  if (list) {
    const range = { to: isFinished ? timeText(untilMs + 1) : undefined, limit: limit > 0 ? limit : undefined };
    for (const place of await queue.keys(list.prefix, { ...list, ...range })) jobs.push([place, idOf(place)]);
    if (state === "wait") jobs.reverse();
  } else if (state === "active") {
    for (const place of await queue.keys("active/"))
      for (const [id, { until }] of Object.entries((await queue.get<Locks>(place)) ?? {}))
        if (until <= queue.clock.nowMs() && (limit <= 0 || jobs.length < limit)) jobs.push([place, id]);
  }
  const isGone = await mapInChunks(jobs, ([place, id]) => removeFrom(queue, place, isSpared, id));
  const removed = jobs.filter((_, index) => isGone[index]).map(([, id]) => id);
  await queue.run(async (tx) => tx.event(queue.key, "cleaned", { count: removed.length }));
  await queue.swept();
  return removed;
}

/** Deletes the queue except for its events and ids: other processes may still add jobs. */
export async function obliterate(queue: QueueState, isForced: boolean): Promise<void> {
  if ((await queue.meta())["paused"] === undefined) throw new Error("Cannot obliterate non-paused queue");
  const active = await queue.keys("active/");
  if (active.length > 0 && !isForced) throw new Error("Cannot obliterate queue with active jobs");
  // Parents in other queues must not wait for ever.
  await mapInChunks(await queue.keys("job/"), async (key) => {
    const id = key.slice("job/".length);
    const record = await queue.get<JobRecord>(key);
    if (record?.job.parent) await removeFrom(queue, record.place, async () => false, id);
  });
  const keys = (await queue.keys("")).filter((key) => !/^(?:id$|ids\/|event\/)/.test(key));
  await queue.deleteAll(keys);
  await (await queue.registry.kv).delete(listingKey(queue.key), { found: false }).catch(undefinedIfForbidden);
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
  const orphans = new Set(await queue.keys("large/", { to: orderAt(queue.clock.unadvancedMs() - ORPHAN_AGE_MS) }));
  if (orphans.size === 0) return [];
  // In this order, because values move from the earlier lists to the later ones.
  for (const prefix of ["flow/", "next/", "scheduler/", "job/", "child/"])
    for await (const entry of (await queue.registry.kv).scan({ prefix: queue.keyOf(prefix), values: true }))
      for (const [, name = ""] of entry.text().matchAll(/"large(?:Data|Result)":"([^"]+)"/g))
        orphans.delete(largeKey(name));
  return [...orphans];
}
