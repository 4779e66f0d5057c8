// Carries out moves: functions that read keys of a queue, and decide what to write.
//
// Moves that are asked for at the same time share one transaction: thirty workers finish their jobs
// and get the next ones in a single step. Usually nothing is read before, because most keys were
// last written here. The transaction checks the versions that are known, and if one of them is old,
// that key is read and all moves are decided again. So a move may run several times.
//
// Each transaction also creates a key that nobody else writes: what it tells others. If an answer
// is lost, that key says whether the transaction has happened (fences.ts).

import { setTimeout as sleep } from "node:timers/promises";
import { KvError } from "../../../../errors.ts";
import { ATOMIC_KEYS_MAX } from "../../../../limits.ts";
import {
  beginning,
  EVENT_TTL_MS,
  type EventRecord,
  type Fields,
  idOf,
  type JobRecord,
  listingKey,
  nextOrder,
} from "./schema.ts";
import type { Fences } from "./fences.ts";
import { type Cache, QUORUM, Tx } from "./transaction.ts";

/** Others have to know if one of these keys changes. */
const ANNOUNCED = /^(?:wait|delayed)\/|^meta$/;
/** These keys have no value: only their names count. */
const PLACE = /~(?:wait|delayed|children|completed|failed)\//;
/** Room for the fence, and for the keys that tell others. */
const KEYS_MAX = ATOMIC_KEYS_MAX - 4;
/** A cluster without a leader usually has one again within a second. */
const PATIENCE_MS = 15_000;
const RUNS_MAX = 100;
/** After so many runs, a transaction does only what cannot wait. */
const CONTENDED_RUNS = 3;
const PAUSE_MS = 20;
/** A longer job does not travel in an event. */
const TOLD_CHARS_MAX = 2_000;

export type Move<Result> = (tx: Tx) => Promise<Result>;

interface Waiting {
  readonly move: Move<unknown>;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/** What a committed transaction has done to a queue. */
export interface Done {
  readonly queueKey: string;
  readonly order: string;
  readonly record: EventRecord;
}

export class Transactions {
  readonly #cache: Cache;
  readonly #fences: Fences;
  readonly #process: string;
  readonly #committed: (done: Done) => void;
  readonly #conflicted: (key: string, isAgain: boolean) => void;
  /** Queues that are known to be in the list of all queues. */
  readonly #listed = new Set<string>();
  #waiting: Waiting[] = [];
  #isRunning = false;

  /**
   * @param process Its name is one that no other process has.
   * @param committed Called before the callers get their results
   * @param conflicted Called when others were faster, perhaps again and again
   */
  constructor(
    { cache, fences, process }: { readonly cache: Cache; readonly fences: Fences; readonly process: string },
    committed: (done: Done) => void,
    conflicted: (key: string, isAgain: boolean) => void,
  ) {
    this.#conflicted = conflicted;
    this.#cache = cache;
    this.#fences = fences;
    this.#process = process;
    this.#committed = committed;
  }

  run<Result>(move: Move<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ move, resolve: resolve as (result: unknown) => void, reject });
      if (!this.#isRunning) void this.#runAll();
    });
  }

  async #runAll(): Promise<void> {
    this.#isRunning = true;
    await Promise.resolve(); // moves that are asked for in the same turn travel together
    while (this.#waiting.length > 0) {
      const together = this.#waiting;
      this.#waiting = [];
      this.#waiting.unshift(...(await this.#carryOut(together)));
    }
    this.#isRunning = false;
  }

  /** @returns the moves that had no room */
  async #carryOut(together: readonly Waiting[]): Promise<readonly Waiting[]> {
    const giveUpAtMs = performance.now() + PATIENCE_MS;
    let isFresh = false;
    let roomFor = together.length;
    for (let run = 1; ; run++) {
      const tx = new Tx(this.#cache, isFresh, roomFor, run > CONTENDED_RUNS);
      const answers: (() => void)[] = [];
      try {
        for (const { move, resolve, reject } of together.slice(0, roomFor)) {
          tx.keep();
          const [ended] = await Promise.allSettled([move(tx)]);
          if (ended.status === "rejected") {
            if (ended.reason instanceof KvError) throw ended.reason; // a read has failed
            tx.undo(false);
            answers.push(() => reject(ended.reason));
          } else if (tx.hasMoreKeysThan(KEYS_MAX) && answers.length > 0) {
            tx.undo(true);
            break;
          } else answers.push(() => resolve(ended.value));
        }
        if (tx.writes.size === 0 && tx.events.length === 0) {
          if (tx.isGuess && !isFresh) {
            isFresh = true;
            continue;
          }
        } else await this.#commit(tx);
        tx.happened();
        for (const answer of answers) answer();
        return together.slice(answers.length);
      } catch (error) {
        const isKnown = error instanceof KvError;
        if (isKnown && error.code === "CONDITION_FAILED" && run < RUNS_MAX) {
          const key = String(error.details["key"]);
          if (this.#fences.forget(key)) {
            this.#listed.clear(); // somebody may have deleted the whole queue
            continue;
          }
          this.#conflicted(key, tx.isContended);
          this.#cache.forget(key);
          await this.#cache.read(key).catch(() => {}); // the next run tries again
          if (run > 2) await sleep(Math.random() * PAUSE_MS);
        } else if (isKnown && error.outcome === "failed" && error.retryable && performance.now() < giveUpAtMs)
          await sleep(PAUSE_MS + Math.random() * PAUSE_MS);
        else if (roomFor > 1 && !(isKnown && error.retryable)) {
          roomFor = Math.ceil(roomFor / 2); // one of them is to blame, or they are too large together
        } else {
          for (const { reject } of together.slice(0, roomFor))
            reject(isKnown && error.retryable ? unreachable(error) : error);
          return together.slice(roomFor);
        }
      }
    }
  }

  async #commit({ reads, writes: written, increments, events }: Tx): Promise<void> {
    const writes = [...written].map(([key, { value, ttlMs, fields }]) => {
      const isEmpty = fields !== undefined && Object.keys(fields).length === 0;
      return { key, value: isEmpty ? undefined : value, ttlMs };
    });
    const told = new Map<string, { events: Fields[]; put: string[]; gone: string[] }>();
    const tell = (queueKey: string): { events: Fields[]; put: string[]; gone: string[] } => {
      const known = told.get(queueKey) ?? { events: [], put: [], gone: [] };
      told.set(queueKey, known);
      return known;
    };
    const atomic = (await this.#cache.kv).atomic();
    for (const [key, { version }] of reads) atomic.check(key, version);
    for (const { key, value, ttlMs } of writes) {
      // `putJson` would look into the value for what JSON loses. There is nothing of that kind.
      if (value === undefined) atomic.delete(key);
      else atomic.put(key, JSON.stringify(value), { ttlMs });
      const end = key.indexOf("~");
      const [queueKey, name] = [key.slice(0, end), key.slice(end + 1)];
      if (ANNOUNCED.test(name)) tell(queueKey)[value === undefined ? "gone" : "put"].push(name);
      else if (told.size === 0) tell(queueKey);
    }
    for (const [key, by] of increments) atomic.increment(key, by);
    for (const [queueKey, fields] of events) tell(queueKey).events.push(fields);

    const order = nextOrder();
    const done = [...told].map(([queueKey, { events: list, put, gone }]): Done => {
      const job = put.length === 1 ? smallJob(written, queueKey, put[0] as string) : undefined;
      const record = {
        events: list,
        ...(put.length > 0 && { put }),
        ...(gone.length > 0 && { gone }),
        ...(job && { job }),
      };
      return { queueKey, order, record };
    });
    const proofs = done.map(({ queueKey }) => `${beginning(queueKey)}event/${order}/${this.#process}`);
    for (const [index, { record }] of done.entries())
      atomic.put(proofs[index] as string, JSON.stringify(record), { ttlMs: EVENT_TTL_MS });
    for (const { queueKey } of done) if (!this.#listed.has(queueKey)) await this.#list(queueKey);
    const fence = this.#fences.keyOf(done[0]?.queueKey as string);
    atomic.check(fence, await this.#fences.version(fence));

    let version: string | undefined;
    try {
      ({ version } = await atomic.commit());
    } catch (error) {
      if (!(error instanceof KvError) || error.outcome !== "unknown") throw error;
      if (!(await this.#hasHappened(fence, proofs[0] as string, error)))
        throw new KvError("NO_LEADER", "the transaction was given up; nothing was changed");
    }
    for (const { key, value, ttlMs } of writes) {
      if (PLACE.test(key)) continue; // nobody reads it
      if (version === undefined || ttlMs !== undefined) this.#cache.forget(key);
      else this.#cache.set(key, { version: value === undefined ? null : version, value });
    }
    for (const one of done) this.#committed(one);
  }

  /** @throws KvError BAD_REQUEST if the cluster cannot sort: no worker would ever find a job */
  async #list(queueKey: string): Promise<void> {
    const kv = await this.#cache.kv;
    const key = listingKey(queueKey);
    const { keys } = await kv.scanPage({ prefix: key, from: "", pageKeys: 1 });
    if (keys[0] !== key) await kv.put(key, "", QUORUM);
    this.#listed.add(queueKey);
  }

  /** Finds out, and makes sure that it stays so. @throws the error if the cluster does not answer */
  async #hasHappened(fence: string, proof: string, error: KvError): Promise<boolean> {
    const giveUpAtMs = performance.now() + PATIENCE_MS;
    while (performance.now() < giveUpAtMs) {
      try {
        await this.#fences.raise(fence);
        return (await (await this.#cache.kv).get(proof, QUORUM)) !== null;
      } catch (failure) {
        if (!(failure instanceof KvError)) throw failure;
        await sleep(PAUSE_MS);
      }
    }
    throw error;
  }
}

/** The job that a transaction lets wait in this place. */
function smallJob(writes: Tx["writes"], queueKey: string, place: string): JobRecord | undefined {
  if (!place.startsWith("wait/")) return undefined;
  const job = writes.get(`${beginning(queueKey)}job/${idOf(place)}`)?.value as JobRecord | undefined;
  return job && JSON.stringify(job).length <= TOLD_CHARS_MAX ? job : undefined;
}

/** BullMQ tries again for as long as it takes if an error has this code. */
function unreachable(error: KvError): Error {
  return Object.assign(new Error(`the cluster does not answer (ECONNREFUSED): ${error.message}`, { cause: error }), {
    code: "ECONNREFUSED",
  });
}
