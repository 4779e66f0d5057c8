// Batches queue mutations into one optimistic transaction, and commits it.
//
// A mutation is a function that reads keys of a queue and buffers writes in a `Tx`. Concurrent
// mutations share a commit: thirty workers finish their jobs and claim the next ones in one round
// trip. Most reads hit the cache, because this process wrote those keys last. The commit validates
// their versions. On a conflict, the key is reread and the batch runs again, so a mutation may run
// several times.
//
// Each transaction also writes a unique event key, which notifies other processes. If the reply is
// lost, that key shows whether the transaction committed (fences.ts).

import { setTimeout as sleep } from "node:timers/promises";
import { KvError } from "../../../../errors.ts";
import { ATOMIC_KEYS_MAX } from "../../../../limits.ts";
import { monotonicMs } from "../../../../process/clock.ts";
import { retryTransient } from "../../../requests/retry-transient.ts";
import {
  EVENT_TTL_MS,
  type EventRecord,
  type Fields,
  idOf,
  type JobRecord,
  keyPrefix,
  listingKey,
  nextOrder,
} from "./schema.ts";
import type { Clock } from "./clock.ts";
import type { Fences } from "./fences.ts";
import { QUORUM, type ReadCache, Tx } from "./transaction.ts";

/** Other processes cache these keys, so the event record lists changes to them. */
const ANNOUNCED = /^(?:wait|delayed)\/|^meta$/;
/** Index keys, which have no value. */
const PLACE = /~(?:wait|delayed|children|completed|failed)\//;
/** Reserves capacity for the fence and the event keys. */
const KEYS_MAX = ATOMIC_KEYS_MAX - 4;
/** How long transient errors are retried. A failover usually takes less than a second. */
const RETRY_MS = 15_000;
const RUNS_MAX = 100;
/** After this many runs, mutations skip optional work, such as claiming the next job. */
const CONTENDED_RUNS = 3;
const PAUSE_MS = 20;
/** A longer job is not inlined in the event record. */
const INLINE_CHARS_MAX = 2_000;

export type Mutation<Result> = (tx: Tx) => Promise<Result>;

interface Pending {
  readonly mutation: Mutation<unknown>;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/** The effect of a committed transaction on one queue. */
export interface Commit {
  readonly queueKey: string;
  readonly order: string;
  readonly record: EventRecord;
}

/** What the batchers of one client share. */
interface Shared {
  readonly cache: ReadCache;
  readonly clock: Clock;
  readonly fences: Fences;
  readonly process: string;
}

export class Batcher {
  readonly #cache: ReadCache;
  readonly #clock: Clock;
  readonly #fences: Fences;
  readonly #process: string;
  readonly #onCommit: (commit: Commit) => void;
  readonly #onConflict: (key: string, isRepeated: boolean) => void;
  /** Queues whose listing key is known to exist. */
  readonly #listed = new Set<string>();
  #pending: Pending[] = [];
  #isRunning = false;

  /**
   * @param onCommit Called before the callers get their results
   * @param onConflict Called with the key whose version check failed
   */
  constructor(
    { cache, clock, fences, process }: Shared,
    onCommit: (commit: Commit) => void,
    onConflict: (key: string, isRepeated: boolean) => void,
  ) {
    this.#onConflict = onConflict;
    this.#cache = cache;
    this.#clock = clock;
    this.#fences = fences;
    this.#process = process;
    this.#onCommit = onCommit;
  }

  run<Result>(mutation: Mutation<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#pending.push({ mutation, resolve: resolve as (result: unknown) => void, reject });
      if (!this.#isRunning) void this.#runAll();
    });
  }

  async #runAll(): Promise<void> {
    this.#isRunning = true;
    await Promise.resolve(); // batch the mutations of the same tick
    while (this.#pending.length > 0) {
      const batch = this.#pending;
      this.#pending = [];
      this.#pending.unshift(...(await this.#runBatch(batch)));
    }
    this.#isRunning = false;
  }

  /** @returns the mutations that did not fit, for the next batch */
  async #runBatch(batch: readonly Pending[]): Promise<readonly Pending[]> {
    const deadlineAtMs = performance.now() + RETRY_MS;
    let skipsCache = false;
    let batchSize = batch.length;
    for (let run = 1; ; run++) {
      const tx = new Tx(this.#cache, skipsCache, batchSize, run > CONTENDED_RUNS, this.#clock.nowMs());
      const replies: (() => void)[] = [];
      try {
        for (const { mutation, resolve, reject } of batch.slice(0, batchSize)) {
          tx.savepoint();
          const [outcome] = await Promise.allSettled([mutation(tx)]);
          if (outcome.status === "rejected") {
            if (outcome.reason instanceof KvError) throw outcome.reason; // a read has failed
            tx.rollback(false);
            replies.push(() => reject(outcome.reason));
          } else if (tx.hasMoreKeysThan(KEYS_MAX) && replies.length > 0) {
            tx.rollback(true);
            break;
          } else replies.push(() => resolve(outcome.value));
        }
        if (tx.writes.size === 0 && tx.events.length === 0) {
          if (tx.mayBeStale && !skipsCache) {
            skipsCache = true;
            continue;
          }
        } else await this.#commit(tx);
        tx.committed();
        for (const reply of replies) reply();
        return batch.slice(replies.length);
      } catch (error) {
        const isKvError = error instanceof KvError;
        if (isKvError && error.code === "CONDITION_FAILED" && run < RUNS_MAX) {
          const key = String(error.details["key"]);
          if (this.#fences.invalidate(key)) {
            this.#listed.clear(); // another process may have obliterated the queue
            continue;
          }
          this.#onConflict(key, tx.isContended);
          this.#cache.invalidate(key);
          await this.#cache.read(key).catch(() => {}); // the next run tries again
          if (run > 2) await sleep(Math.random() * PAUSE_MS);
        } else if (isKvError && error.outcome === "failed" && error.retryable && performance.now() < deadlineAtMs)
          await sleep(PAUSE_MS + Math.random() * PAUSE_MS);
        else if (batchSize > 1 && !(isKvError && error.retryable)) {
          batchSize = Math.ceil(batchSize / 2); // one mutation is at fault, or the batch is too large
        } else {
          for (const { reject } of batch.slice(0, batchSize))
            reject(isKvError && error.retryable ? unreachable(error) : error);
          return batch.slice(batchSize);
        }
      }
    }
  }

  async #commit({ reads, writes: written, increments, events }: Tx): Promise<void> {
    const writes = [...written].map(([key, { value, ttlMs, fields }]) => {
      const isEmpty = fields !== undefined && Object.keys(fields).length === 0;
      return { key, value: isEmpty ? undefined : value, ttlMs };
    });
    const changes = new Map<string, { events: Fields[]; put: string[]; gone: string[] }>();
    const changesOf = (queueKey: string): { events: Fields[]; put: string[]; gone: string[] } => {
      const known = changes.get(queueKey) ?? { events: [], put: [], gone: [] };
      changes.set(queueKey, known);
      return known;
    };
    const atomic = (await this.#cache.kv).atomic();
    for (const [key, { version }] of reads) atomic.check(key, version);
    for (const { key, value, ttlMs } of writes) {
      // Not `putJson`: its check for values that JSON loses is needless here.
      if (value === undefined) atomic.delete(key);
      else atomic.put(key, JSON.stringify(value), { ttlMs });
      const end = key.indexOf("~");
      const [queueKey, name] = [key.slice(0, end), key.slice(end + 1)];
      if (ANNOUNCED.test(name)) changesOf(queueKey)[value === undefined ? "gone" : "put"].push(name);
      else if (changes.size === 0) changesOf(queueKey);
    }
    for (const [key, by] of increments) atomic.increment(key, by);
    for (const [queueKey, fields] of events) changesOf(queueKey).events.push(fields);

    const order = nextOrder();
    const commits = [...changes].map(([queueKey, { events: list, put, gone }]): Commit => {
      const job = put.length === 1 ? smallJob(written, queueKey, put[0] as string) : undefined;
      const record = {
        events: list,
        ...(put.length > 0 && { put }),
        ...(gone.length > 0 && { gone }),
        ...(job && { job }),
      };
      return { queueKey, order, record };
    });
    const eventKeys = commits.map(({ queueKey }) => `${keyPrefix(queueKey)}event/${order}/${this.#process}`);
    for (const [index, { record }] of commits.entries())
      atomic.put(eventKeys[index] as string, JSON.stringify(record), { ttlMs: EVENT_TTL_MS });
    for (const { queueKey } of commits) if (!this.#listed.has(queueKey)) await this.#ensureListed(queueKey);
    const fence = this.#fences.keyOf(commits[0]?.queueKey as string);
    atomic.check(fence, await this.#fences.version(fence));

    let version: string | undefined;
    try {
      ({ version } = await atomic.commit());
    } catch (error) {
      if (!(error instanceof KvError) || error.outcome !== "unknown") throw error;
      if (!(await this.#isCommitted(fence, eventKeys[0] as string, error)))
        throw new KvError("NO_LEADER", "the transaction was aborted; nothing was changed");
    }
    for (const { key, value, ttlMs } of writes) {
      if (PLACE.test(key)) continue; // index keys are only scanned
      if (version === undefined || ttlMs !== undefined) this.#cache.invalidate(key);
      else this.#cache.set(key, { version: value === undefined ? null : version, value });
    }
    for (const commit of commits) this.#onCommit(commit);
  }

  /** @throws KvError BAD_REQUEST if the cluster cannot sort: no worker would ever find a job */
  async #ensureListed(queueKey: string): Promise<void> {
    const kv = await this.#cache.kv;
    const key = listingKey(queueKey);
    const { keys } = await kv.scanPage({ prefix: key, from: "", pageKeys: 1 });
    if (keys[0] !== key) await kv.put(key, "", QUORUM);
    this.#listed.add(queueKey);
  }

  /**
   * Resolves an unknown outcome: fences the transaction off, then checks for its event key.
   * @throws `error` if the cluster stays unreachable
   */
  async #isCommitted(fence: string, eventKey: string, error: KvError): Promise<boolean> {
    const check = async (): Promise<boolean> => {
      await this.#fences.raise(fence);
      return (await (await this.#cache.kv).get(eventKey, QUORUM)) !== null;
    };
    try {
      return await retryTransient(check, {
        pauseMs: PAUSE_MS,
        deadlineAtMs: monotonicMs() + RETRY_MS,
        shouldRetry: (failure) => failure instanceof KvError,
      });
    } catch (failure) {
      throw failure instanceof KvError ? error : failure;
    }
  }
}

/** The job that the transaction enqueues at this place, if it is small enough to inline. */
function smallJob(writes: Tx["writes"], queueKey: string, place: string): JobRecord | undefined {
  if (!place.startsWith("wait/")) return undefined;
  const job = writes.get(`${keyPrefix(queueKey)}job/${idOf(place)}`)?.value as JobRecord | undefined;
  return job && JSON.stringify(job).length <= INLINE_CHARS_MAX ? job : undefined;
}

/** BullMQ treats this code as a connection error, and retries indefinitely. */
function unreachable(error: KvError): Error {
  return Object.assign(new Error(`the cluster does not answer (ECONNREFUSED): ${error.message}`, { cause: error }), {
    code: "ECONNREFUSED",
  });
}
