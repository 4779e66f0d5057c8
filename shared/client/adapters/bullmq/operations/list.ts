// Counts, lists and reads jobs, their children and their logs, for the queries of
// backend-queries.ts.

import { outcomesOf } from "./flows.ts";
import { numberOf, rangeOf } from "../options.ts";
import { mapInChunks } from "./remove.ts";
import {
  type Child,
  childrenPrefix,
  idOf,
  type JobRecord,
  type Locks,
  logPrefix,
  type Outcome,
  PLACES,
  waitPrefix,
  type WholeJob,
} from "../store/schema.ts";
import type { QueueState } from "../store/queue-state.ts";
import { CountCache } from "../store/count-cache.ts";

/** Dashboards poll, so a slower count is cached, for a multiple of the time that it took. */
const SLOW_COUNT_MS = 500;
const SLOW_COUNT_TTL_FACTOR = 10;
/** Event records list the changes to these states, so a `CountCache` can track them. */
const TRACKED: ReadonlySet<string> = new Set(["wait", "prioritized", "delayed"]);
/** A shorter list is recounted each time. */
const SHORT_LIST = 1_000;

async function activeIds(queue: QueueState): Promise<string[]> {
  const places = await queue.keys("active/");
  const locks = await Promise.all(places.map((place) => queue.get<Locks>(place)));
  const ids = locks.flatMap((some) => Object.keys(some ?? {}));
  const records = await mapInChunks(ids, (id) => queue.get<JobRecord>(`job/${id}`));
  const started = ids.map((id, index) => ({ id, atMs: records[index]?.job.processedOn ?? 0 }));
  return started.toSorted((one, other) => one.atMs - other.atMs).map(({ id }) => id);
}

export async function activeCount(queue: QueueState): Promise<number> {
  const places = await queue.keys("active/");
  const locks = await Promise.all(places.map((place) => queue.get<Locks>(place)));
  return locks.reduce((count, some) => count + Object.keys(some ?? {}).length, 0);
}

interface CountOptions {
  /** The upper bound of the sort keys to count */
  readonly to?: string | undefined;
  /** Subscribes to the queue's events. Only called for a long list. */
  readonly subscribe: () => Promise<void>;
}

export async function countJobs(queue: QueueState, name: string, { to, subscribe }: CountOptions): Promise<number> {
  const state = name === "waiting" ? "wait" : name;
  if (state === "active") return await activeCount(queue);
  const list = PLACES[state];
  if (!list) return 0;
  if (to === undefined && TRACKED.has(state)) {
    const cached = queue.countCaches.get(state);
    if (cached) return await cached.count();
    const first = await queue.keys(list.prefix, { ...list, limit: SHORT_LIST });
    if (first.length < SHORT_LIST) return first.length;
    await subscribe();
    const counts = queue.countCaches.get(state) ?? new CountCache(list, (prefix, range) => queue.scan(prefix, range));
    queue.countCaches.set(state, counts);
    return await counts.count();
  }
  const query = `${state}/${to ?? ""}`;
  const cached = queue.slowCounts.get(query);
  if (cached && cached.untilMs > performance.now()) return cached.count;
  const startedAtMs = performance.now();
  const count = (await queue.keys(list.prefix, { ...list, ...(to !== undefined && { to }) })).length;
  const tookMs = performance.now() - startedAtMs;
  if (tookMs > SLOW_COUNT_MS)
    queue.slowCounts.set(query, { count, untilMs: performance.now() + SLOW_COUNT_TTL_FACTOR * tookMs });
  else queue.slowCounts.delete(query);
  return count;
}

export async function countPriority(queue: QueueState, priority: number): Promise<number> {
  return (await queue.keys(waitPrefix(priority))).length;
}

/** The ids from `start` to `end`, inclusive. @param end -1: to the last one */
export async function listJobs(
  queue: QueueState,
  state: string,
  start: number,
  end: number,
  isAscending: boolean,
): Promise<string[]> {
  if (state === "active") {
    const ids = await activeIds(queue);
    return rangeOf(isAscending ? ids : ids.toReversed(), start, end);
  }
  const list = PLACES[state];
  if (!list) return [];
  const last = numberOf(end, -1);
  const limit = last < 0 || last === Infinity || start < 0 ? undefined : last + 1;
  const places = await queue.keys(list.prefix, { ...list, limit, reverse: !isAscending });
  return rangeOf(places, start, end).map((place) => idOf(place));
}

/** Fields that are 0 are not stored. */
const DEFAULTS = {
  progress: 0,
  timestamp: 0,
  delay: 0,
  priority: 0,
  attemptsMade: 0,
  attemptsStarted: 0,
  stalledCounter: 0,
};

/** Converts a record to BullMQ's job, with its defaults and large values. */
export async function readJob(queue: QueueState, id: string, record: JobRecord): Promise<WholeJob> {
  const { job, largeData, largeResult } = record;
  return {
    ...DEFAULTS,
    ...job,
    id,
    ...(largeData !== undefined && { data: await queue.getLarge(largeData) }),
    ...(largeResult !== undefined && { returnvalue: await queue.getLarge(largeResult) }),
  } as WholeJob;
}

/** @param withValues Also fetch large results */
export async function listChildren(
  queue: QueueState,
  id: string,
  withValues = true,
): Promise<[node: string, outcome: Outcome][]> {
  const prefix = childrenPrefix(id);
  const children = await mapInChunks(await queue.keys(prefix), async (key) => {
    const outcomes: [string, Outcome][] = [];
    for (const outcome of outcomesOf(await queue.get<Child>(key))) {
      const name = withValues ? outcome.largeResult : undefined;
      const whole = name === undefined ? outcome : { ...outcome, value: await queue.getLarge(name) };
      outcomes.push([key.slice(prefix.length), whole]);
    }
    return outcomes;
  });
  return children.flat();
}

export async function readLogs(
  queue: QueueState,
  id: string,
  start: number,
  end: number,
  isAscending: boolean,
): Promise<{ logs: string[]; count: number }> {
  const keys = await queue.keys(logPrefix(id));
  const ordered = isAscending ? keys : keys.toReversed();
  const chosen = rangeOf(ordered, start, end);
  const logs = await mapInChunks(chosen, async (key) => (await queue.get<string>(key)) ?? "");
  return { logs, count: keys.length };
}
