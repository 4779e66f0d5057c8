// Counts, lists and reads jobs, their children and their logs, for the queries of
// backend-queries.ts.

import { merged } from "../../../merged.ts";
import { mapInChunks } from "../../common.ts";
import { outcomesOf } from "./flows.ts";
import { numberOf, rangeOf } from "../options.ts";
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

/** @param to The upper bound of the sort keys to count */
export async function countJobs(queue: QueueState, name: string, to: string | undefined): Promise<number> {
  if (name === "active") return await activeCount(queue);
  const list = PLACES[name];
  return list ? await queue.count(list.prefix, { ...list, to }) : 0;
}

export async function countPriority(queue: QueueState, priority: number): Promise<number> {
  return await queue.count(waitPrefix(priority));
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
  return await withData(queue, id, record, await readData(queue, record));
}

/** Undefined if it is large, and its key is gone. */
export async function readData(queue: QueueState, { job, largeData }: JobRecord): Promise<string | undefined> {
  return largeData === undefined ? job.data : await queue.getLarge(largeData);
}

/** The same as `readJob`, for a caller that has read the data. */
export async function withData(
  queue: QueueState,
  id: string,
  { job, largeData, largeResult }: JobRecord,
  data: string | undefined,
): Promise<WholeJob> {
  const whole = merged(DEFAULTS, job) as WholeJob;
  whole.id = id;
  if (largeData !== undefined) whole.data = data ?? "null";
  if (largeResult !== undefined) whole.returnvalue = (await queue.getLarge(largeResult)) ?? "null";
  return whole;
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
      const whole = name === undefined ? outcome : { ...outcome, value: (await queue.getLarge(name)) ?? "null" };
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
