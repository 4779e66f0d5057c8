// What people ask about a queue: how many jobs it has, which ones, their children and their logs.

import { forEach } from "./remove.ts";
import {
  type Child,
  childrenPrefix,
  idOf,
  type JobRecord,
  type Locks,
  logPrefix,
  PLACES,
  waitPrefix,
  type WholeJob,
} from "../store/schema.ts";
import type { SharedQueue } from "../store/queue-state.ts";
import { Tally } from "../store/count-cache.ts";

/**
 * Dashboards ask every few seconds. A count that has taken longer is valid for this many times as
 * long.
 */
const SLOW_COUNT_MS = 500;
const REST = 10;
/** Transactions tell how these lists change. */
const FOLLOWED: ReadonlySet<string> = new Set(["wait", "prioritized", "delayed"]);
/** A list with fewer jobs is counted each time. */
const SHORT = 1_000;

async function activeIds(queue: SharedQueue): Promise<string[]> {
  const places = await queue.keys("active/");
  const locks = await Promise.all(places.map((place) => queue.get<Locks>(place)));
  const ids = locks.flatMap((some) => Object.keys(some ?? {}));
  const records = await forEach(ids, (id) => queue.get<JobRecord>(`job/${id}`));
  const startedAt = (id: string): number => records[ids.indexOf(id)]?.job.processedOn ?? 0;
  return ids.toSorted((one, other) => startedAt(one) - startedAt(other));
}

export async function activeCount(queue: SharedQueue): Promise<number> {
  const places = await queue.keys("active/");
  const locks = await Promise.all(places.map((place) => queue.get<Locks>(place)));
  return locks.reduce((count, some) => count + Object.keys(some ?? {}).length, 0);
}

interface CountOptions {
  /** Only those whose keys come earlier */
  readonly to?: string | undefined;
  /** Follows the queue, because it has many jobs. */
  readonly follow: () => Promise<void>;
}

export async function countJobs(queue: SharedQueue, name: string, { to, follow }: CountOptions): Promise<number> {
  const state = name === "waiting" ? "wait" : name;
  if (state === "active") return await activeCount(queue);
  const list = PLACES[state];
  if (!list) return 0;
  if (to === undefined && FOLLOWED.has(state)) {
    const known = queue.tallies.get(state);
    if (known) return await known.count();
    const first = await queue.keys(list.prefix, { ...list, limit: SHORT });
    if (first.length < SHORT) return first.length;
    await follow();
    const tally = queue.tallies.get(state) ?? new Tally(list, (prefix, range) => queue.scan(prefix, range));
    queue.tallies.set(state, tally);
    return await tally.count();
  }
  const asked = `${state}/${to ?? ""}`;
  const known = queue.slowCounts.get(asked);
  if (known && known.untilMs > performance.now()) return known.count;
  const startedAtMs = performance.now();
  const count = (await queue.keys(list.prefix, { ...list, ...(to !== undefined && { to }) })).length;
  const tookMs = performance.now() - startedAtMs;
  if (tookMs > SLOW_COUNT_MS) queue.slowCounts.set(asked, { count, untilMs: performance.now() + REST * tookMs });
  else queue.slowCounts.delete(asked);
  return count;
}

export async function countPriority(queue: SharedQueue, priority: number): Promise<number> {
  return (await queue.keys(waitPrefix(priority))).length;
}

/** Ids from one position to another, both included. @param end -1: all */
export async function listJobs(
  queue: SharedQueue,
  state: string,
  start: number,
  end: number,
  isAscending: boolean,
): Promise<string[]> {
  const limit = end < 0 ? undefined : end + 1;
  if (state === "active") {
    const ids = await activeIds(queue);
    return (isAscending ? ids : ids.toReversed()).slice(start, limit);
  }
  const list = PLACES[state];
  if (!list) return [];
  return (await queue.keys(list.prefix, { ...list, limit, reverse: !isAscending }))
    .slice(start)
    .map((key) => idOf(key));
}

/** Fields that are 0 are not stored. */
const DEFAULTS = { progress: 0, delay: 0, priority: 0, attemptsMade: 0, attemptsStarted: 0, stalledCounter: 0 };

/** The job as BullMQ wants it. */
export async function readJob(queue: SharedQueue, id: string, record: JobRecord): Promise<WholeJob> {
  const { job, largeData, largeResult } = record;
  return {
    ...DEFAULTS,
    ...job,
    id,
    ...(largeData !== undefined && { data: await queue.getLarge(largeData) }),
    ...(largeResult !== undefined && { returnvalue: await queue.getLarge(largeResult) }),
  } as WholeJob;
}

export async function listChildren(queue: SharedQueue, id: string): Promise<[node: string, child: Child][]> {
  const prefix = childrenPrefix(id);
  const keys = await queue.keys(prefix);
  const children = await forEach(keys, async (key) => {
    const child = await queue.get<Child>(key);
    return child?.largeResult === undefined ? child : { ...child, value: await queue.getLarge(child.largeResult) };
  });
  return keys.flatMap((key, index) => {
    const child = children[index];
    return child ? [[key.slice(prefix.length), child] as [string, Child]] : [];
  });
}

export async function readLogs(
  queue: SharedQueue,
  id: string,
  start: number,
  end: number,
  isAscending: boolean,
): Promise<{ logs: string[]; count: number }> {
  const keys = await queue.keys(logPrefix(id));
  const ordered = isAscending ? keys : keys.toReversed();
  const chosen = ordered.slice(start, end < 0 ? undefined : end + 1);
  const logs = await forEach(chosen, async (key) => (await queue.get<string>(key)) ?? "");
  return { logs, count: keys.length };
}
