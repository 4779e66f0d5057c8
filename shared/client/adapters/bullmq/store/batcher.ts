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
import { isTransient, retryTransient } from "../../../requests/retry-transient.ts";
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
import { type Connection, RETRY_MS, unreachable } from "./connection.ts";
import type { Fences } from "./fences.ts";
import { QUORUM, type ReadCache, Tx, type Versioned } from "./transaction.ts";

/** Other processes cache these keys, so the event record lists changes to them. */
const ANNOUNCED = /^(?:wait|delayed)\/|^meta$/;
/** Index keys, which have no value. */
const PLACE = /~(?:wait|delayed|children|completed|failed)\//;
/** Reserves capacity for the fence and the event keys. */
const KEYS_MAX = ATOMIC_KEYS_MAX - 4;
const RUNS_MAX = 100;
/** After this many runs, mutations skip optional work, such as claiming the next job. */
const CONTENDED_RUNS = 3;
/** At this interval of runs, a conflict refreshes the whole read set. */
const REREAD_RUNS = 8;
const PAUSE_MS = 20;
/** A longer job is not inlined in the event record. */
const INLINE_CHARS_MAX = 2_000;
const LISTED_MAX = 1_000;

export type Mutation<Result> = (tx: Tx) => Promise<Result>;

interface Pending {
  readonly mutation: Mutation<unknown>;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
  /** On the monotonic clock */
  readonly queuedAtMs: number;
}

/** A transaction whose reply was lost. */
interface Doubt {
  readonly fence: string;
  readonly eventKey: string;
  readonly commits: readonly Commit[];
}

/** The effect of a committed transaction on one queue. */
export interface Commit {
  readonly queueKey: string;
  readonly order: string;
  readonly record: EventRecord;
  /** The length of the record as JSON */
  readonly chars: number;
}

/** A failed version check. */
export interface Conflict {
  readonly key: string;
  /** The value that the transaction had read */
  readonly read: unknown;
  readonly isRepeated: boolean;
}

/** What the batchers of one client share. */
interface Shared {
  readonly cache: ReadCache;
  readonly clock: Clock;
  readonly connection: Connection;
  readonly fences: Fences;
  readonly process: string;
}

export class Batcher {
  readonly #cache: ReadCache;
  readonly #clock: Clock;
  readonly #connection: Connection;
  readonly #queueKey: string;
  readonly #fences: Fences;
  readonly #process: string;
  readonly #onCommit: (commit: Commit) => void;
  readonly #onConflict: (conflict: Conflict) => void;
  /** Queues whose listing key is known to exist. */
  readonly #listed = new Set<string>();
  #pending: Pending[] = [];
  #isRunning = false;
  /** When the first batch began that has not got through yet. On the monotonic clock. */
  #tryingSinceMs: number | undefined;
  /** An outage has outlasted the attempts to resolve it. The next batch tries again. */
  #doubt: Doubt | undefined;

  /**
   * @param onCommit Called before the callers get their results
   * @param onConflict Called when the cache has the key's latest value
   */
  constructor(
    { cache, clock, connection, fences, process }: Shared,
    queueKey: string,
    onCommit: (commit: Commit) => void,
    onConflict: (conflict: Conflict) => void,
  ) {
    this.#onConflict = onConflict;
    this.#cache = cache;
    this.#clock = clock;
    this.#connection = connection;
    this.#queueKey = queueKey;
    this.#fences = fences;
    this.#process = process;
    this.#onCommit = onCommit;
  }

  run<Result>(mutation: Mutation<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      const queuedAtMs = monotonicMs();
      this.#pending.push({ mutation, resolve: resolve as (result: unknown) => void, reject, queuedAtMs });
      if (!this.#isRunning) void this.#runAll();
    });
  }

  async #runAll(): Promise<void> {
    this.#isRunning = true;
    await Promise.resolve(); // batch the mutations of the same tick
    while (this.#pending.length > 0) {
      const batch = this.#pending;
      this.#pending = [];
      const left = await this.#runBatch(batch);
      this.#pending = left.concat(this.#pending);
    }
    this.#isRunning = false;
  }

  /** @returns the mutations that did not fit, for the next batch */
  async #runBatch(batch: readonly Pending[]): Promise<readonly Pending[]> {
    this.#tryingSinceMs ??= monotonicMs();
    let skipsCache = false;
    let batchSize = batch.length;
    for (let run = 1; ; run++) {
      const isContended = run > CONTENDED_RUNS;
      const replies: (() => void)[] = [];
      let hadDoubt = true;
      let reads: ReadonlyMap<string, Versioned> = new Map();
      try {
        if (this.#doubt) await this.#resolveDoubt(this.#doubt);
        hadDoubt = false;
        if (this.#clock.needsSample) await this.#sampleClock();
        const tx = new Tx(this.#cache, skipsCache, batchSize, isContended, this.#clock.nowMs());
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
        } else {
          ({ reads } = tx);
          await this.#commit(tx);
        }
        this.#tryingSinceMs = undefined;
        tx.committed();
        for (const reply of replies) reply();
        return batch.slice(replies.length);
      } catch (error) {
        // The outcome is unknown, so these mutations must not run again.
        if (this.#doubt && !hadDoubt) {
          for (const { reject } of batch.slice(0, replies.length)) reject(unreachable(error as Error));
          return this.#failOverdue(batch.slice(replies.length), notSent());
        }
        if (isTransient(error)) {
          const left = this.#failOverdue(batch, error.outcome === "unknown" ? notSent() : error);
          await sleep(PAUSE_MS + Math.random() * PAUSE_MS);
          return left;
        }
        if (error instanceof KvError && error.code === "CONDITION_FAILED" && run < RUNS_MAX) {
          const key = String(error.details["key"]);
          if (this.#fences.invalidate(key)) {
            this.#listed.clear(); // another process may have obliterated the queue
            continue;
          }
          // A conflict names one key. If many are stale, each would cost another run.
          const stale = run % REREAD_RUNS === 0 ? [key, ...reads.keys()] : [key];
          for (const name of stale) this.#cache.invalidate(name);
          await this.#cache.readMissing(stale).catch(() => {}); // the next run tries again
          this.#onConflict({ key, read: reads.get(key)?.value, isRepeated: isContended });
          if (run > 2) await sleep(Math.random() * PAUSE_MS);
        } else if (batchSize > 1) {
          batchSize = Math.ceil(batchSize / 2); // one mutation is at fault, or the batch is too large
        } else {
          this.#tryingSinceMs = undefined;
          batch[0]?.reject(error);
          return batch.slice(1);
        }
      }
    }
  }

  /** Rejects the mutations, queued ones too, that an outage has held up for `RETRY_MS`. */
  #failOverdue(batch: readonly Pending[], cause: KvError): readonly Pending[] {
    const borderMs = monotonicMs() - RETRY_MS;
    if ((this.#tryingSinceMs ?? Infinity) > borderMs) return batch;
    const all = batch.concat(this.#pending);
    this.#pending = [];
    for (const { reject, queuedAtMs } of all) if (queuedAtMs <= borderMs) reject(unreachable(cause));
    return all.filter(({ queuedAtMs }) => queuedAtMs > borderMs);
  }

  /** Reads the cluster's time from the expiry of this process's fence. */
  async #sampleClock(): Promise<void> {
    const kv = await this.#connection.connectOnce();
    const fence = this.#fences.keyOf(this.#queueKey);
    for (;;) {
      const askedAtMs = monotonicMs();
      // A cluster that cannot sort refuses `from`, before anything is written to it.
      const { entries: [entry] = [] } = await kv.scanPage({ prefix: fence, from: "", pageKeys: 1, values: true });
      if (entry) return this.#clock.sample(entry, askedAtMs);
      this.#listed.clear(); // another process may have obliterated the queue
      await this.#fences.raise(fence);
    }
  }

  async #commit(tx: Tx): Promise<void> {
    const { reads, writes: written, increments, events } = tx;
    const writes = [...written].map(([key, { value, ttlMs, fields }]) => {
      const isEmpty = fields !== undefined && Object.keys(fields).length === 0;
      // Not `putJson`: its check for values that JSON loses is needless here.
      const text = isEmpty || value === undefined ? undefined : JSON.stringify(value);
      return { key, value: text === undefined ? undefined : value, text, ttlMs };
    });
    const changes = new Map<string, { events: Fields[]; put: string[]; gone: string[] }>();
    const changesOf = (queueKey: string): { events: Fields[]; put: string[]; gone: string[] } => {
      const known = changes.get(queueKey) ?? { events: [], put: [], gone: [] };
      changes.set(queueKey, known);
      return known;
    };
    const atomic = (await this.#connection.connectOnce()).atomic();
    for (const [key, { version }] of reads) atomic.check(key, version);
    for (const { key, value, text, ttlMs } of writes) {
      if (text === undefined) atomic.delete(key);
      else atomic.put(key, text, { ttlMs });
      const end = key.indexOf("~");
      const [queueKey, name] = [key.slice(0, end), key.slice(end + 1)];
      if (ANNOUNCED.test(name)) changesOf(queueKey)[value === undefined ? "gone" : "put"].push(name);
      else if (changes.size === 0) changesOf(queueKey);
    }
    for (const [key, by] of increments) atomic.increment(key, by);
    for (const [queueKey, fields] of events) changesOf(queueKey).events.push(fields);

    if (tx.hasMoreKeysThan(ATOMIC_KEYS_MAX - changes.size - 1))
      throw new KvError("TOO_LARGE", `a transaction has at most ${ATOMIC_KEYS_MAX} keys; nothing was changed`);

    const order = nextOrder();
    tx.order = order;
    const eventKeyOf = (queueKey: string): string => `${keyPrefix(queueKey)}event/${order}/${this.#process}`;
    const commits = [...changes].map(([queueKey, { events: list, put, gone }]): Commit => {
      const job = put.length === 1 ? smallJob(written, queueKey, put[0] as string) : undefined;
      const record = {
        events: list,
        ...(put.length > 0 && { put }),
        ...(gone.length > 0 && { gone }),
        ...(job && { job }),
      };
      const text = JSON.stringify(record);
      atomic.put(eventKeyOf(queueKey), text, { ttlMs: EVENT_TTL_MS });
      return { queueKey, order, record, chars: text.length };
    });
    for (const { queueKey } of commits) if (!this.#listed.has(queueKey)) await this.#ensureListed(queueKey);
    const firstQueue = commits[0]?.queueKey as string;
    const fence = this.#fences.keyOf(firstQueue);
    atomic.check(fence, await this.#fences.version(fence));

    let version: string;
    try {
      ({ version } = await atomic.commit());
    } catch (error) {
      if (!(error instanceof KvError) || error.outcome !== "unknown") throw error;
      for (const { key } of writes) this.#cache.invalidate(key);
      const doubt = { fence, eventKey: eventKeyOf(firstQueue), commits };
      this.#doubt = doubt;
      const retry = { pauseMs: PAUSE_MS, deadlineAtMs: monotonicMs() + RETRY_MS };
      const isCommitted = await retryTransient(() => this.#resolveDoubt(doubt), retry).catch(() => undefined);
      if (isCommitted === undefined) throw error;
      if (!isCommitted) throw new KvError("NO_LEADER", "the transaction was aborted; nothing was changed");
      return;
    }
    for (const { key, value, text = "", ttlMs } of writes) {
      if (PLACE.test(key)) continue; // index keys are only scanned
      if (ttlMs !== undefined) this.#cache.invalidate(key);
      else this.#cache.set(key, { version: value === undefined ? null : version, value }, text.length);
    }
    for (const commit of commits) this.#onCommit(commit);
  }

  /** @throws KvError BAD_REQUEST if the cluster cannot sort: no worker would ever find a job */
  async #ensureListed(queueKey: string): Promise<void> {
    if (queueKey.endsWith(":")) return; // it only holds the steps of flows
    const kv = await this.#connection.connectOnce();
    const key = listingKey(queueKey);
    const { keys } = await kv.scanPage({ prefix: key, from: "", pageKeys: 1 });
    if (keys[0] !== key) await kv.put(key, "", QUORUM);
    if (this.#listed.size === LISTED_MAX) this.#listed.clear();
    this.#listed.add(queueKey);
  }

  /**
   * Resolves an unknown outcome: fences the transaction off, then checks for its event key.
   * @returns whether it has committed
   */
  async #resolveDoubt({ fence, eventKey, commits }: Doubt): Promise<boolean> {
    await this.#fences.raise(fence);
    const isCommitted = (await (await this.#connection.connectOnce()).get(eventKey, QUORUM)) !== null;
    this.#doubt = undefined;
    if (isCommitted) for (const commit of commits) this.#onCommit(commit);
    return isCommitted;
  }
}

/** The job that the transaction enqueues at this place, if it is small enough to inline. */
function smallJob(writes: Tx["writes"], queueKey: string, place: string): JobRecord | undefined {
  if (!place.startsWith("wait/")) return undefined;
  const job = writes.get(`${keyPrefix(queueKey)}job/${idOf(place)}`)?.value as JobRecord | undefined;
  return job && JSON.stringify(job).length <= INLINE_CHARS_MAX ? job : undefined;
}

function notSent(): KvError {
  return new KvError("NO_QUORUM", `no answer for ${RETRY_MS / 1_000} s; nothing was changed`);
}
