// Runs a batch of queue mutations as one optimistic transaction, and commits it.
//
// A mutation is a function that reads keys of a queue and buffers writes in a `Tx`. Concurrent
// mutations share a commit: thirty workers finish their jobs and claim the next ones in one round
// trip. Most reads hit the cache, because this process wrote those keys last. The commit validates
// their versions. On a conflict, the key is reread and the batch runs again, so a mutation may run
// several times.
//
// Each transaction also writes a unique event key, which notifies other processes. If the reply is
// lost, that key shows whether the transaction committed (guard-keys.ts).

import { allSettled } from "../../../all-settled.ts";
import { KvError } from "../../../errors.ts";
import { ATOMIC_BATCH_BYTES, ATOMIC_BATCH_KEYS } from "../../../limits.ts";
import { monotonicMs } from "../../../process/clock.ts";
import { sleep } from "../../../process/timers.ts";
import { Batcher, rejected } from "../../../client/requests/queues/batcher.ts";
import { SERIALIZED, retryConflicts } from "../../../client/requests/retries/retry-conflicts.ts";
import { isFinal, isTransient, retryTransient } from "../../../client/requests/retries/retry-transient.ts";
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
import { type Connection, RETRY_MS, undefinedIfForbidden, unreachable } from "./connection.ts";
import type { GuardKeys } from "./guard-keys.ts";
import { QUORUM, type VersionedCache, Tx, type Versioned } from "./transaction.ts";

/** Other processes cache these keys, so the event record lists changes to them. */
const ANNOUNCED = /^(?:wait|delayed)\/|^meta$/;
/** Index keys, which have no value. */
const PLACE = /~(?:wait|delayed|children|completed|failed)\//;
/** Reserves capacity for the guard and the event keys. */
const KEYS_MAX = ATOMIC_BATCH_KEYS - 4;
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
  /** On the monotonic clock */
  readonly queuedAtMs: number;
}

type Outcomes = readonly PromiseSettledResult<unknown>[];

/** What the runs of one batch share. */
interface Batch {
  readonly mutations: readonly Pending[];
  skipsCache: boolean;
  /** The read set of the last run that tried to commit */
  reads: ReadonlyMap<string, Versioned>;
}

/** Consecutive batches have failed with transient errors. */
interface Outage {
  /** When the first of them began. On the monotonic clock */
  readonly sinceMs: number;
  readonly cause: KvError;
}

/** A transaction whose reply was lost. */
interface Doubt {
  readonly guard: string;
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

/** What the writers of one client share. */
interface Shared {
  readonly cache: VersionedCache;
  readonly clock: Clock;
  readonly connection: Connection;
  readonly guards: GuardKeys;
  readonly process: string;
}

export class QueueWriter {
  readonly #cache: VersionedCache;
  readonly #clock: Clock;
  readonly #connection: Connection;
  readonly #queueKey: string;
  readonly #guards: GuardKeys;
  readonly #process: string;
  readonly #onCommit: (commit: Commit) => void;
  readonly #onConflict: (conflict: Conflict) => void;
  /** Queues whose listing key is known to exist. */
  readonly #listed = new Set<string>();
  readonly #batcher = new Batcher<Pending, unknown>((mutations) => this.#runBatch(mutations));
  #outage: Outage | undefined;
  /** An outage has outlasted the attempts to resolve it. The next batch tries again. */
  #doubt: Doubt | undefined;

  /**
   * @param onCommit Called before the callers get their results
   * @param onConflict Called when the cache has the key's latest value
   */
  constructor(
    { cache, clock, connection, guards, process }: Shared,
    queueKey: string,
    onCommit: (commit: Commit) => void,
    onConflict: (conflict: Conflict) => void,
  ) {
    this.#onConflict = onConflict;
    this.#cache = cache;
    this.#clock = clock;
    this.#connection = connection;
    this.#queueKey = queueKey;
    this.#guards = guards;
    this.#process = process;
    this.#onCommit = onCommit;
  }

  run<Result>(mutation: Mutation<Result>): Promise<Result> {
    return this.#batcher.submit({ mutation, queuedAtMs: monotonicMs() }) as Promise<Result>;
  }

  /** During an outage it settles no mutation, so the batch runs again, until they are overdue. */
  async #runBatch(mutations: readonly Pending[]): Promise<Outcomes> {
    const overdue = this.#rejectOverdue(mutations);
    if (overdue.length > 0) return overdue;
    const batch: Batch = { mutations, skipsCache: false, reads: new Map() };
    const sinceMs = this.#outage?.sinceMs ?? monotonicMs();
    this.#outage = undefined;
    try {
      const outcomes = await retryConflicts((run) => this.#runOnce(batch, run), {
        runsMax: RUNS_MAX,
        backoff: SERIALIZED,
        onConflict: (key, run) => this.#refresh(batch, key, run),
      });
      if (this.#doubt) this.#outage = { sinceMs, cause: notSent() };
      return outcomes;
    } catch (error) {
      if (!isTransient(error)) throw error;
      if (isFinal(error)) return mutations.map(() => rejected(unreachable(error)));
      this.#outage = { sinceMs, cause: error.outcome === "unknown" ? notSent() : error };
      await sleep(PAUSE_MS + Math.random() * PAUSE_MS);
      return [];
    }
  }

  /** Rejects the mutations that an outage has held up for `RETRY_MS`. They lead the batch. */
  #rejectOverdue(mutations: readonly Pending[]): Outcomes {
    if (this.#outage === undefined) return [];
    const { sinceMs, cause } = this.#outage;
    const borderMs = monotonicMs() - RETRY_MS;
    const overdue = mutations.filter(({ queuedAtMs }) => Math.max(sinceMs, queuedAtMs) <= borderMs);
    return overdue.map(() => rejected(unreachable(cause)));
  }

  async #runOnce(batch: Batch, run: number): Promise<Outcomes> {
    if (this.#doubt) await this.#resolveDoubt(this.#doubt);
    if (this.#clock.needsSample) await this.#sampleClock();
    const { mutations, skipsCache } = batch;
    const tx = new Tx(this.#cache, skipsCache, mutations.length, run > CONTENDED_RUNS, this.#clock.nowMs());
    const outcomes = await applyAll(mutations, tx);
    if (tx.writes.size > 0 || tx.events.length > 0) {
      batch.reads = tx.reads;
      try {
        await this.#commit(tx);
      } catch (error) {
        if (!this.#doubt) throw error;
        // The outcome is unknown, so these mutations must not run again.
        return outcomes.map(() => rejected(unreachable(error as Error)));
      }
    } else if (tx.mayBeStale && !skipsCache) {
      // Without a commit, nothing validates the cached reads.
      batch.skipsCache = true;
      return await this.#runOnce(batch, run);
    }
    tx.committed();
    return outcomes;
  }

  /** Rereads what a conflict has shown to be stale. */
  async #refresh({ reads }: Batch, key: string, run: number): Promise<void> {
    if (this.#guards.invalidate(key)) return this.#listed.clear(); // the queue may be obliterated
    // A conflict names one key. If many are stale, each would cost another run.
    const stale = run % REREAD_RUNS === 0 ? [key, ...reads.keys()] : [key];
    for (const name of stale) this.#cache.invalidate(name);
    await this.#cache.readMissing(stale).catch(() => {}); // the next run tries again
    this.#onConflict({ key, read: reads.get(key)?.value, isRepeated: run > CONTENDED_RUNS });
  }

  /** Reads the cluster's time from the expiry of this process's guard. */
  async #sampleClock(): Promise<void> {
    const kv = await this.#connection.connectOnce();
    const guard = this.#guards.keyOf(this.#queueKey);
    // A cluster that cannot sort refuses `from`, before anything is written to it.
    const options = { prefix: guard, from: "", pageKeys: 1, values: true };
    while (!(await this.#clock.sample(async () => (await kv.scanPage(options)).entries[0]))) {
      this.#listed.clear(); // another process may have obliterated the queue
      await this.#guards.rewrite(guard);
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

    if (tx.hasMoreKeysThan(ATOMIC_BATCH_KEYS - changes.size - 1))
      throw new KvError("TOO_LARGE", `a transaction has at most ${ATOMIC_BATCH_KEYS} keys; nothing was changed`);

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
    if (tx.batchSize > 1 && bytesOf(writes, commits) > ATOMIC_BATCH_BYTES)
      throw new KvError("TOO_LARGE", "the batch is too large"); // the batcher splits it
    for (const { queueKey } of commits) if (!this.#listed.has(queueKey)) await this.#ensureListed(queueKey);
    const firstQueue = commits[0]?.queueKey as string;
    const guard = this.#guards.keyOf(firstQueue);
    atomic.check(guard, await this.#guards.version(guard));

    let version: string;
    try {
      ({ version } = await atomic.commit());
    } catch (error) {
      if (!(error instanceof KvError) || error.outcome !== "unknown") throw error;
      for (const { key } of writes) this.#cache.invalidate(key);
      const doubt = { guard, eventKey: eventKeyOf(firstQueue), commits };
      this.#doubt = doubt;
      const retry = { pauseMs: PAUSE_MS, deadlineAtMs: monotonicMs() + RETRY_MS };
      const isCommitted = await retryTransient(() => this.#resolveDoubt(doubt), retry).catch(() => undefined);
      if (isCommitted === undefined) throw error; // the doubt remains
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
    const page = await kv.scanPage({ prefix: key, from: "", pageKeys: 1 }).catch(undefinedIfForbidden);
    if (page && page.keys[0] !== key) await kv.put(key, "", QUORUM);
    if (this.#listed.size === LISTED_MAX) this.#listed.clear();
    this.#listed.add(queueKey);
  }

  /**
   * Resolves an unknown outcome: rewrites the guard key, then checks for the event key.
   * @returns whether it has committed
   */
  async #resolveDoubt({ guard, eventKey, commits }: Doubt): Promise<boolean> {
    await this.#guards.rewrite(guard);
    const isCommitted = (await (await this.#connection.connectOnce()).get(eventKey, QUORUM)) !== null;
    this.#doubt = undefined;
    if (isCommitted) for (const commit of commits) this.#onCommit(commit);
    return isCommitted;
  }
}

/**
 * Applies mutations until the transaction is full. One that throws is rolled back.
 * @throws KvError if a read has failed
 */
async function applyAll(mutations: readonly Pending[], tx: Tx): Promise<Outcomes> {
  const outcomes: PromiseSettledResult<unknown>[] = [];
  for (const { mutation } of mutations) {
    tx.savepoint();
    const [outcome] = await allSettled([mutation(tx)]);
    if (outcome.status === "rejected") {
      if (outcome.reason instanceof KvError) throw outcome.reason;
      tx.rollback(false);
    } else if (tx.hasMoreKeysThan(KEYS_MAX) && outcomes.length > 0) {
      tx.rollback(true);
      break;
    }
    outcomes.push(outcome);
  }
  return outcomes;
}

/** An estimate. */
function bytesOf(writes: readonly { key: string; text: string | undefined }[], commits: readonly Commit[]): number {
  const events = commits.reduce((sum, { chars }) => sum + chars, 0);
  return writes.reduce((sum, { key, text = "" }) => sum + key.length + Buffer.byteLength(text), events);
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
