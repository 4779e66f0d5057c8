// Claims the next job for a worker (BullMQ's `moveToActive`), extends its lock, and finishes it
// (`moveToFinished`) or moves it back out of the active state.
//
// A claim picks a candidate from the head cache, and moves it to active with a lock. If two workers
// pick the same job, the version check on its record lets only one commit. Claims also promote due
// delayed jobs, and enforce pause, the rate limit and global concurrency.

import { merged } from "../../../merged.ts";
import { wholeTtl } from "../../common.ts";
import { finishDeduplication } from "./deduplication.ts";
import { jobError } from "../errors.ts";
import { childEnded } from "./flows.ts";
import { deleteJob } from "./jobs.ts";
import { numberOf } from "../options.ts";
import { promoteBacklog, promoteFew } from "./promote.ts";
import { unlessTooLarge } from "../store/limits.ts";
import {
  type Child,
  childrenPrefix,
  idOf,
  type JobJson,
  type JobRecord,
  type Lock,
  type Locks,
  type Meta,
  stateOf,
  timeOf,
  timePlace,
} from "../store/schema.ts";
import { emitState, findJob, findJobAt, moveJob, writtenPlaces } from "../store/job-state.ts";
import { activeCount } from "./list.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

const LOCK_STEPS = 8;
/** How often a claim leaves a contended batch, before it stays for all of its runs. */
const YIELDS_MAX = 25;
/** Locks per key. The whole key is rewritten whenever one of its jobs starts or ends. */
const LOCKS_MAX = 64;
/** The ids and tokens in one key. */
const LOCKS_CHARS_MAX = 8_192;

export interface Claimer {
  readonly token: string;
  readonly name?: string | undefined;
  readonly lockMs: number;
  readonly limiter?: { readonly max: number; readonly duration: number } | undefined;
}

export interface Claimed {
  readonly id?: string;
  readonly record?: JobRecord;
  /** How long the rate limit still blocks claims */
  readonly limitMs: number;
  /** When the next delayed job is due */
  readonly nextAtMs: number;
  /** No job is waiting or delayed, and nothing blocks claims. */
  readonly isEmpty?: true;
}

/** Claims a job, in several transactions if the due jobs do not fit into one. */
export async function claimNext(queue: QueueState, claimer: Claimer): Promise<Claimed> {
  for (let yields = 0; ; yields++) {
    // A claim that keeps losing must not hold up its batch, in which other jobs renew their locks.
    const claim = async (tx: Tx): Promise<Claimed | "yielded" | undefined> =>
      tx.isContended && yields < YIELDS_MAX ? "yielded" : await claimJob(tx, queue, claimer);
    const claimed = await unlessTooLarge(queue.run(claim));
    if (claimed === undefined) break;
    if (claimed !== "yielded") return claimed;
    queue.refresh(); // the events of the other processes are probably late
  }
  await promoteBacklog(queue);
  return await queue.run((tx) => claimWaiting(tx, queue, claimer, false));
}

/**
 * @param hasEnqueued The mutation may have enqueued a job, such as a parent.
 * @returns undefined if too many jobs are due: the caller needs `claimNext`
 */
export async function claimJob(
  tx: Tx,
  queue: QueueState,
  claimer: Claimer,
  hasEnqueued = false,
): Promise<Claimed | undefined> {
  const promoted = await promoteFew(tx, queue, hasEnqueued);
  return promoted === undefined ? undefined : await claimWaiting(tx, queue, claimer, hasEnqueued || promoted > 0);
}

async function claimWaiting(tx: Tx, queue: QueueState, claimer: Claimer, hasEnqueued: boolean): Promise<Claimed> {
  await queue.waiting.load(queue.candidateCount(tx));
  const meta = (await tx.peek<Meta>(queue.keyOf("meta"))) ?? {};
  const limit = meta["max"] ?? claimer.limiter?.max ?? undefined;
  const max = limit === undefined ? undefined : numberOf(limit, Infinity);
  const durationMs = numberOf(meta["duration"] ?? claimer.limiter?.duration);
  const limitMs = await rateLimitTtl(tx, queue, max);
  const none = { limitMs, nextAtMs: 0 };
  if (limitMs > 0 || meta["paused"] !== undefined) return none;
  if (meta["concurrency"] !== undefined && (await isMaxed(tx, queue, Number(meta["concurrency"])))) return none;

  const next = await nextWaiting(tx, queue, hasEnqueued);
  if (!next) {
    const nextAtMs = nextDueAt(tx, queue);
    return nextAtMs === undefined ? { ...none, isEmpty: true } : { ...none, nextAtMs };
  }
  const { id, record } = next;
  const { job } = record;
  if (max !== undefined && job.deferredFailure === undefined) await countStart(tx, queue, durationMs);
  const place = await placeForLock(tx, queue, id.length + claimer.token.length);
  await tx.putField(queue.keyOf(place), id, {
    token: claimer.token,
    until: lockExpiry(tx.nowMs, claimer.lockMs),
  } satisfies Lock);
  const start = {
    processedOn: tx.nowMs,
    attemptsStarted: (job.attemptsStarted ?? 0) + 1,
    ...(claimer.name !== undefined && { processedBy: claimer.name }),
  };
  const started: JobRecord = { ...record, place, job: merged(job, start) };
  await moveJob(tx, queue, id, record.place, started);
  tx.event(queue.key, "active", { jobId: id, prev: "waiting" });
  return { id, record: started, limitMs: 0, nextAtMs: 0 };
}

/** Rounds up, so that a dead worker's locks expire together and its jobs keep their order. */
function lockExpiry(nowMs: number, lockMs: number): number {
  const step = Math.max(1, Math.floor(lockMs / LOCK_STEPS));
  return Math.ceil((nowMs + lockMs) / step) * step;
}

/** When the first delayed job is due, including those that the transaction has delayed. */
function nextDueAt(tx: Tx, queue: QueueState): number | undefined {
  const places = writtenPlaces(tx, queue, "delayed/");
  for (const place of queue.delayed)
    if (!tx.isDeleted(queue.keyOf(place))) return Math.min(timeOf(place), ...places.map(timeOf));
  return places.length === 0 ? undefined : Math.min(...places.map(timeOf));
}

async function nextWaiting(
  tx: Tx,
  queue: QueueState,
  hasEnqueued: boolean,
): Promise<{ readonly id: string; readonly record: JobRecord } | undefined> {
  const places = tx.candidatesOf(queue.key);
  const enqueued = hasEnqueued ? writtenPlaces(tx, queue, "wait/") : [];
  if (enqueued.length > 0) places.splice(0, Infinity, ...[...(await queue.candidates(tx)), ...enqueued].toSorted());
  for (;;) {
    if (places.length === 0) places.push(...(await queue.candidates(tx)));
    const place = places.shift();
    if (place === undefined) return undefined;
    const record = await findJobAt(tx, queue, place);
    if (record) return { id: idOf(place), record };
    if (!tx.isDeleted(queue.keyOf(place))) queue.waiting.remove(place);
  }
}

/** `limit`: the rate limiter's fixed window, and the jobs started in it. */
export interface RateLimit {
  readonly count: number;
  readonly until: number;
}

/** How long the rate limit still blocks claims, in ms. @param max Undefined: no limit */
export async function rateLimitTtl(tx: Tx, queue: QueueState, max: number | undefined): Promise<number> {
  if (max === undefined) return 0;
  const limit = await tx.get<RateLimit>(queue.keyOf("limit"));
  return limit && limit.count >= max ? Math.max(0, limit.until - tx.nowMs) : 0;
}

async function countStart(tx: Tx, queue: QueueState, durationMs: number): Promise<void> {
  const limit = await tx.get<RateLimit>(queue.keyOf("limit"));
  if (limit && limit.until > tx.nowMs) setRateLimit(tx, queue, limit.count + 1, limit.until - tx.nowMs);
  else setRateLimit(tx, queue, 1, Math.floor(Math.abs(durationMs)));
}

/** @returns whether a window was open */
export async function removeRateLimit(tx: Tx, queue: QueueState): Promise<boolean> {
  const limit = await tx.get<RateLimit>(queue.keyOf("limit"));
  if (limit) tx.delete(queue.keyOf("limit"));
  return limit !== undefined && limit.until > tx.nowMs;
}

export function setRateLimit(tx: Tx, queue: QueueState, count: number, durationMs: number): void {
  tx.put(queue.keyOf("limit"), { count, until: tx.nowMs + durationMs }, wholeTtl(durationMs));
}

/** Checks global concurrency. Each claim writes `gate`, which serializes the claims. */
async function isMaxed(tx: Tx, queue: QueueState, concurrency: number): Promise<boolean> {
  const gate = queue.keyOf("gate");
  const claims = (await tx.get<number>(gate)) ?? 0;
  if ((await countActive(tx, queue)) >= concurrency) return true;
  tx.put(gate, claims + 1);
  return false;
}

/** The number of locks in each stored key. The claims of a transaction share one scan. */
const storedLocks = new WeakMap<Tx, ReadonlyMap<string, number>>();

async function countActive(tx: Tx, queue: QueueState): Promise<number> {
  const count = async (place: string): Promise<[string, number]> => {
    const key = queue.keyOf(place);
    return [key, Object.keys((await queue.registry.cache.read(key)).value ?? {}).length];
  };
  const stored = storedLocks.get(tx) ?? new Map(await Promise.all((await queue.keys("active/")).map(count)));
  storedLocks.set(tx, stored);
  const counts = new Map(stored);
  for (const [key, { value }] of tx.writes)
    if (key.startsWith(queue.keyOf("active/"))) counts.set(key, Object.keys(value ?? {}).length);
  return [...counts.values()].reduce((sum, locks) => sum + locks, 0);
}

/** An upper bound of the size of a lock key. */
interface LocksSize {
  readonly place: string;
  count: number;
  chars: number;
}

/** Saves the claims of a transaction from counting the same locks again and again. */
const locksSizes = new WeakMap<Tx, LocksSize>();

/** The key that has room for one more lock. @param chars Of its id and token */
async function placeForLock(tx: Tx, queue: QueueState, chars: number): Promise<string> {
  let size = locksSizes.get(tx);
  if (size?.place !== queue.activePlace || isFull(size)) size = await sizeOfLocks(tx, queue);
  if (isFull(size)) {
    queue.nextActivePlace();
    size = { place: queue.activePlace, count: 0, chars: 0 };
  }
  size.count++;
  size.chars += chars;
  locksSizes.set(tx, size);
  return size.place;
}

async function sizeOfLocks(tx: Tx, queue: QueueState): Promise<LocksSize> {
  const place = queue.activePlace;
  const locks = Object.entries((await tx.get<Locks>(queue.keyOf(place), "absent")) ?? {});
  const chars = locks.reduce((sum, [id, { token }]) => sum + id.length + token.length, 0);
  return { place, count: locks.length, chars };
}

function isFull({ count, chars }: LocksSize): boolean {
  return count >= LOCKS_MAX || chars >= LOCKS_CHARS_MAX;
}

/** Returns an active job, after checking the worker's lock. @param token `0` skips the check. */
export async function activeJob(
  tx: Tx,
  queue: QueueState,
  id: string,
  token: string,
  command: string,
): Promise<JobRecord> {
  const record = await findJob(tx, queue, id);
  if (!record) throw jobError("jobMissing", id, command);
  const isActive = stateOf(record.place) === "active";
  if (token !== "0") {
    const lock = isActive ? (await tx.get<Locks>(queue.keyOf(record.place)))?.[id] : undefined;
    if (!lock) throw jobError("lockMissing", id, command);
    if (lock.token !== token) throw jobError("lockTaken", id, command);
  }
  if (!isActive) throw jobError("notInState", id, command);
  return record;
}

export interface Finish {
  readonly id: string;
  readonly token: string;
  readonly state: "completed" | "failed";
  /** The result as JSON, or the reason */
  readonly value: string;
  readonly largeResult?: string | undefined;
  readonly isKept: boolean;
  readonly attempts: number;
  readonly fields?: Partial<JobJson> | undefined;
}

/** @returns the job's record from before */
export async function finishJob(tx: Tx, queue: QueueState, finish: Finish): Promise<JobRecord> {
  const { id, token, state, value } = finish;
  const command = "moveToFinished";
  const before = await findJob(tx, queue, id);
  if (!before) throw jobError("jobMissing", id, command);
  if (state === "completed" && (before.pending ?? 0) > 0) throw jobError("pendingChildren", id, command);
  if (state === "completed" && (before.broken ?? 0) > 0) throw jobError("failedChildren", id, command);
  const record = await activeJob(tx, queue, id, token, command);
  await finishDeduplication(tx, queue, id, record);
  await childEnded(tx, queue, id, record.job, state, finish);

  const attemptsMade = (record.job.attemptsMade ?? 0) + 1;
  const result = state === "completed" ? "returnvalue" : "failedReason";
  const withResult = finish.largeResult === undefined ? record : { ...record, largeResult: finish.largeResult };
  if (finish.isKept) {
    const job: JobJson = merged(record.job, { finishedOn: tx.nowMs, attemptsMade, ...finish.fields });
    job[result] = finish.largeResult === undefined ? value : "";
    if (state === "failed") delete job.deferredFailure;
    const finished = { ...withResult, place: timePlace(state, id, tx.nowMs), job };
    await moveJob(tx, queue, id, record.place, finished);
  } else await deleteJob(tx, queue, id, withResult);
  tx.event(queue.key, state, {
    jobId: id,
    ...(finish.largeResult === undefined ? { [result]: value } : { large: finish.largeResult }),
    prev: "active",
  });
  if (state === "failed" && attemptsMade >= finish.attempts)
    tx.event(queue.key, "retries-exhausted", { jobId: id, attemptsMade });
  return record;
}

export async function moveFromActive(
  tx: Tx,
  queue: QueueState,
  id: string,
  record: JobRecord,
  place: string,
  fields: Partial<JobJson>,
): Promise<void> {
  await moveJob(tx, queue, id, record.place, { ...record, place, job: { ...record.job, ...fields } });
  emitState(tx, queue, id, place, "active");
}

/** @returns whether the worker still had the lock */
export async function extendLock(tx: Tx, queue: QueueState, id: string, token: string, ms: number): Promise<boolean> {
  const record = await findJob(tx, queue, id);
  if (!record || stateOf(record.place) !== "active") return false;
  const active = queue.keyOf(record.place);
  const locks = await tx.get<Locks>(active);
  if (locks?.[id]?.token !== token) return false;
  await tx.putField(active, id, { token, until: lockExpiry(tx.nowMs, ms) } satisfies Lock);
  return true;
}

/**
 * Moves an active job to waiting-children.
 * @param child Such as `bull:mail:7`. Default: all unfinished children.
 * @returns false if there is nothing to wait for
 */
export async function waitForChildren(
  tx: Tx,
  queue: QueueState,
  id: string,
  token: string,
  child: string | undefined,
): Promise<boolean> {
  const command = "moveToWaitingChildren";
  const found = await findJob(tx, queue, id);
  if (!found) throw jobError("jobMissing", id, command);
  if ((found.broken ?? 0) > 0) throw jobError("failedChildren", id, command);
  const pending =
    child === undefined
      ? (found.pending ?? 0) > 0
      : (await tx.get<Child>(queue.keyOf(childrenPrefix(id) + child)))?.state === "unprocessed";
  if (!pending) return false;
  const record = await activeJob(tx, queue, id, token, command);
  await moveFromActive(tx, queue, id, record, timePlace("children", id, tx.nowMs), {});
  return true;
}

/** When a claim may next succeed, in ms since 1970. Infinity: not before the queue changes. */
export async function nextClaimAt(queue: QueueState): Promise<number> {
  await Promise.all([queue.waiting.load(), queue.delayed.load()]);
  const { first } = queue.delayed;
  const dueAtMs = first === undefined ? Infinity : timeOf(first);
  if (queue.waiting.first === undefined) return dueAtMs;
  const meta = await queue.cachedMeta();
  if (meta["paused"] !== undefined) return dueAtMs;
  if (meta["concurrency"] === undefined) return 0;
  return (await activeCount(queue)) < Number(meta["concurrency"]) ? 0 : dueAtMs;
}
