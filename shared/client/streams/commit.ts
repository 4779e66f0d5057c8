// Commits a batch of adds, with the checks and changes that came with them (S1 to S3).
//
// It is an optimistic transaction on the head: the messages get the ids after it, and the commit
// checks its version. Two things go beyond `kv.transaction`:
//
// - Contention never fails it. After a conflict it takes each stream's lock, a key that every other
//   commit checks for absence. The writer that this displaces pauses, so busy writers take turns.
// - An unknown outcome is resolved. A write to the head fences the lost commit off, and the first
//   message then shows whether it had committed.
import { randomBytes } from "node:crypto";
import { KvError } from "../../errors.ts";
import { compare, parsePair, ZERO } from "../../model/record.ts";
import { monotonicMs } from "../../process/clock.ts";
import { sleep } from "../../process/timers.ts";
import type { AtomicChange, AtomicCheck, AtomicRequest } from "../../protocol/atomic.ts";
import type { Entry } from "../entry.ts";
import type { OperationOptions } from "../options.ts";
import type { Committed } from "../results.ts";
import { attempt } from "../attempt.ts";
import { conflictingKey } from "../requests/retry-conflicts.ts";
import { retryTransient } from "../requests/retry-transient.ts";
import {
  commitInSeries,
  decodeChunk,
  encodeChunks,
  headKey,
  headOf,
  messageKey,
  type NewMessage,
  seriesOf,
  lockKey,
} from "./format.ts";
import { lastStoredId, readChunks, type StreamClient, type StreamStore } from "./store.ts";

/**
 * How long a writer stays away after another has taken the stream from it. A change of writer costs
 * as much as three commits, so each should get several in a row.
 */
const YIELD_MS = 40;
/** How long the other writers wait if the one with the lock dies. */
export const LOCK_MS = 1_000;
/** The same for a commit that is so slow that its locks keep expiring. */
const SLOW_LOCK_MS_MAX = 32 * LOCK_MS;
/** What is left of a lock after the clocks were set back, at most. */
const LOCK_MS_MAX = 60 * LOCK_MS;
const COMMIT_ID = /^[\w-]{16}$/;
/** A head that this process has written longer ago is read again. */
const HEAD_CACHE_MS = 1_000;
const HEAD_CACHE_MAX = 10_000;
const RETRY_MS = 20;

/** One call of `add`, or one atomic commit with messages. */
export interface Addition extends AtomicRequest {
  readonly messages: readonly NewMessage[];
  /** Whether a commit with it may have been applied. */
  isInDoubt: boolean;
  /** Its caller has aborted, so it is not sent again. */
  isAborted: boolean;
}

export interface Added extends Committed {
  /** The id of the addition's first message. */
  readonly id: number;
}

interface Head {
  readonly id: number;
  /** Null: there is no head yet. */
  readonly version: string | null;
  /** Only a head from the cache has it: that of the commit which wrote it. */
  readonly series?: string;
}

/** By stream. */
type Heads = ReadonlyMap<string, Head>;

/** The heads that a client has just written, which saves a busy writer one read per commit. */
export class StreamHeadCache {
  readonly #heads = new Map<string, { readonly head: Head; readonly atMs: number }>();

  set(stream: string, head: Head): void {
    if (this.#heads.size === HEAD_CACHE_MAX) this.#heads.clear();
    this.#heads.set(stream, { head, atMs: monotonicMs() });
  }

  take(stream: string): Head | undefined {
    const known = this.#heads.get(stream);
    this.#heads.delete(stream);
    return known && monotonicMs() - known.atMs < HEAD_CACHE_MS ? known.head : undefined;
  }
}

export class StreamCommit {
  readonly #store: StreamStore;
  readonly #cache: StreamHeadCache;
  readonly #streams: readonly string[];
  readonly #additions: readonly Addition[];
  readonly #options: { readonly consistency: "quorum"; readonly timeoutMs: number };
  readonly #id = randomBytes(12).toString("base64url");
  /** The keys of the locks that it has taken. */
  readonly #locks = new Set<string>();
  /** The heads that the cache had. Only the first run uses them. */
  readonly #cached = new Map<string, Head>();
  /** Whether the next run takes the locks. */
  #isContended = false;
  #lockMs = LOCK_MS;
  /** Since when its requests end without a result, as in a failover. */
  #interruptedAtMs: number | undefined;

  /** @param streams Sorted. Every addition has a message for each of them. */
  constructor(
    store: StreamStore,
    cache: StreamHeadCache,
    streams: readonly string[],
    additions: readonly Addition[],
    timeoutMs: number,
  ) {
    this.#store = store;
    this.#cache = cache;
    this.#streams = streams;
    this.#additions = additions;
    this.#options = { consistency: "quorum", timeoutMs };
  }

  /** @returns nothing for an addition that was aborted before it was sent */
  async run(): Promise<ReadonlyMap<Addition, Added>> {
    for (const stream of this.#streams) {
      const head = this.#cache.take(stream);
      if (head) this.#cached.set(stream, head);
    }
    try {
      while (!this.#isAborted) {
        const startedAtMs = monotonicMs();
        const added = await this.#store.pacer
          .run(this.#streams.length, this.#options.timeoutMs, () => this.#runOnce())
          .catch((error: unknown) => this.#conflicted(error, startedAtMs));
        if (added) return added;
        this.#cached.clear();
      }
      return new Map();
    } finally {
      // Its TTL releases a lock, too.
      for (const lock of this.#locks) this.#store.client.delete(lock, this.#options).catch(() => {});
    }
  }

  get #isAborted(): boolean {
    return this.#additions.every(({ isAborted }) => isAborted);
  }

  /** @returns undefined if it was aborted or interrupted, and is known not to have committed */
  async #runOnce(): Promise<ReadonlyMap<Addition, Added> | undefined> {
    if (this.#isAborted) return undefined;
    const heads = await this.#prepare().catch((error: unknown) => this.#interrupted(error));
    if (!heads) return undefined;
    const additions = this.#additions.filter(({ isAborted }) => !isAborted);
    if (additions.length === 0) return new Map();
    const { request, firstIds, lastIds } = this.#build(additions, heads);
    for (const addition of additions) addition.isInDoubt = true;
    const version = await this.#send(request, heads).catch((error: unknown) => {
      if (!isUnknown(error)) for (const addition of additions) addition.isInDoubt = false;
      throw error;
    });
    if (version === undefined) {
      for (const addition of additions) addition.isInDoubt = false;
      return undefined;
    }
    this.#locks.clear();
    for (const [stream, id] of lastIds)
      this.#cache.set(stream, { id, version, series: heads.get(stream)?.series ?? seriesOf(this.#id) });
    return new Map(additions.map((addition, index) => [addition, { id: firstIds[index] as number, version }]));
  }

  async #prepare(): Promise<Heads> {
    if (this.#isContended) await this.#takeLocks();
    return await this.#readHeads();
  }

  /**
   * S2: plans the next run, and waits until it is due.
   * @throws any error but contention on a stream, such as a failed check of a caller
   */
  async #conflicted(error: unknown, startedAtMs: number): Promise<undefined> {
    const key = conflictingKey(error);
    const stream = this.#streams.find((name) => key === headKey(name) || key === lockKey(name));
    if (stream === undefined) throw error;
    this.#interruptedAtMs = undefined;
    const wasCached = this.#cached.has(stream);
    if (wasCached && key === headKey(stream)) return; // a stale cache is no contention
    this.#isContended = true;
    // The head is checked before the lock. So if it was cached, this client has had the last turn.
    await sleep(wasCached ? YIELD_MS : Math.random() * Math.min(YIELD_MS, monotonicMs() - startedAtMs));
  }

  /**
   * A request has failed, and no commit is in doubt. One without a result is tried again, but not
   * for ever: the slot of one of the callers' keys may be unavailable.
   * @throws the reason to give up
   */
  async #interrupted(error: unknown): Promise<undefined> {
    if (!isUnknown(error)) throw error;
    this.#interruptedAtMs ??= monotonicMs();
    if (monotonicMs() - this.#interruptedAtMs >= this.#options.timeoutMs)
      throw new KvError("NO_QUORUM", "the cluster did not answer in time; nothing was changed", { last: error.code });
    this.#isContended = false;
    await sleep(RETRY_MS);
  }

  /**
   * S2: all writers take them in one order, so two cannot wait for each other.
   * @throws KvError CONDITION_FAILED if another writer has one, BAD_REQUEST
   */
  async #takeLocks(): Promise<void> {
    if (this.#locks.size === this.#streams.length) {
      // It has lost a commit with all of them, so one has expired.
      this.#lockMs = Math.min(2 * this.#lockMs, SLOW_LOCK_MS_MAX);
      const expired = [...this.#locks];
      this.#locks.clear();
      await Promise.all(expired.map((key) => this.#store.client.delete(key, this.#options)));
    }
    for (const key of this.#streams.map(lockKey)) {
      if (!this.#locks.has(key))
        await takeLock(this.#store.client, key, this.#id, { ...this.#options, ttlMs: this.#lockMs });
      this.#locks.add(key);
    }
  }

  async #readHeads(): Promise<Heads> {
    const read = async (stream: string): Promise<[string, Head]> => [
      stream,
      this.#cached.get(stream) ?? (await this.#readEnd(stream)),
    ];
    return new Map(await Promise.all(this.#streams.map(read)));
  }

  /**
   * An import or a partial restore can set the head back, and leave newer chunks. Their ids are not
   * used again, or readers would get those chunks in place of the new messages.
   */
  async #readEnd(stream: string): Promise<Head> {
    const { timeoutMs } = this.#options;
    const [head, lastId] = await Promise.all([this.#readHead(stream), lastStoredId(this.#store, stream, timeoutMs)]);
    return { id: Math.max(head.id, lastId), version: head.version };
  }

  async #readHead(stream: string): Promise<Head> {
    const entry = await this.#store.client.get(headKey(stream), this.#options);
    return { id: headOf(stream, entry), version: entry?.version ?? null };
  }

  /** S1 */
  #build(
    additions: readonly Addition[],
    heads: Heads,
  ): { request: AtomicRequest; firstIds: number[]; lastIds: ReadonlyMap<string, number> } {
    // The callers' checks come first, so that one that fails is reported without a retry.
    const checks: AtomicCheck[] = additions.flatMap((addition) => addition.checks);
    const changes: AtomicChange[] = additions.flatMap((addition) => addition.changes);
    const lastIds = new Map([...heads].map(([stream, { id }]) => [stream, id]));
    const firstIds: number[] = [];
    for (const { messages } of additions) {
      firstIds.push((lastIds.get((messages[0] as NewMessage).stream) as number) + 1);
      for (const { stream } of messages) lastIds.set(stream, (lastIds.get(stream) as number) + 1);
    }
    const messages = additions.flatMap((addition) => addition.messages);
    for (const [stream, { id, version, series }] of heads) {
      const own = messages.filter((message) => message.stream === stream);
      changes.push(...encodeChunks(commitInSeries(this.#id, series), id, own, this.#store.valueBytesMax()));
      checks.push({ key: headKey(stream), version });
      if (!this.#locks.has(lockKey(stream))) checks.push({ key: lockKey(stream), version: null });
      changes.push({ op: "put", key: headKey(stream), value: String(lastIds.get(stream)) });
    }
    for (const key of this.#locks) changes.push({ op: "delete", key });
    return { request: { checks, changes }, firstIds, lastIds };
  }

  /** @returns the commit's version. Undefined if it was lost, and may be tried again */
  async #send(request: AtomicRequest, heads: Heads): Promise<string | undefined> {
    try {
      return (await this.#store.commit(request, { timeoutMs: this.#options.timeoutMs })).version;
    } catch (error) {
      if (!isUnknown(error)) throw error;
      const stream = this.#streams[0] as string;
      const retry = { pauseMs: RETRY_MS, deadlineAtMs: monotonicMs() + this.#options.timeoutMs };
      const lookUp = (): Promise<string | undefined> => this.#lookUp(stream, heads.get(stream) as Head);
      return (await retryTransient(lookUp, retry).catch(() => Promise.reject(error))) ?? this.#interrupted(error);
    }
  }

  /**
   * S3: finds out whether a commit with an unknown outcome has committed.
   * @param head What that commit has checked.
   * @returns its version. Undefined if it has not committed, and never will
   * @throws if the outcome stays unknown
   */
  async #lookUp(stream: string, head: Head): Promise<string | undefined> {
    if (await this.#fence(stream, head)) return undefined;
    const { id, version } = await this.#readHead(stream);
    // Otherwise another writer's fence has changed the head.
    if (id > head.id) {
      const [first] = await readChunks(this.#store, stream, { after: head.id, pageKeys: 1 }, this.#options.timeoutMs);
      const chunk = first && decodeChunk(first);
      if (chunk instanceof KvError) throw chunk;
      if (!first || !chunk || chunk.firstId > head.id + 1) throw new Error("the message has expired since");
      if (chunk.commit === commitInSeries(this.#id, head.series)) return first.version;
    }
    if (version === null || !(await this.#stillHas(stream, head))) throw new Error("it may have been deleted since");
    return undefined;
  }

  /**
   * Whether the last message of that head is still there. A deletion takes it before later ones.
   */
  async #stillHas(stream: string, { id, version }: Head): Promise<boolean> {
    if (id === 0) return true;
    const last = await this.#store.client.get(messageKey(stream, id), this.#options);
    return last !== null && compare(parsePair(last.version) ?? ZERO, parsePair(version ?? "") ?? ZERO) <= 0;
  }

  /** Gives the head a new version. @returns false if it had one already */
  async #fence(stream: string, { id, version }: Head): Promise<boolean> {
    const condition = version === null ? { ifAbsent: true } : { ifVersion: version };
    return (await attempt(this.#store.client.put(headKey(stream), String(id), { ...this.#options, ...condition }))).ok;
  }
}

/** @throws KvError CONDITION_FAILED if another writer has it, BAD_REQUEST */
export async function takeLock(
  client: StreamClient,
  key: string,
  id: string,
  { ttlMs, ...options }: OperationOptions & { readonly ttlMs: number },
): Promise<void> {
  const { error } = await attempt(client.put(key, id, { ...options, ifAbsent: true, ttlMs }));
  if (!error) return;
  const holder = await client.get(key, options);
  if (!holder || isLock(holder)) throw new KvError(error.code, error.message, { key });
  const text = `${JSON.stringify(key)} is not the lock of a stream: delete it, or give the stream another name`;
  throw new KvError("BAD_REQUEST", `${text}; nothing was changed`, { key });
}

/** Whether a writer has stored it. Waiting for any other key might never end. */
function isLock(entry: Entry): boolean {
  return (entry.ttlMs ?? Infinity) <= LOCK_MS_MAX && entry.isText && COMMIT_ID.test(entry.text());
}

function isUnknown(error: unknown): error is KvError {
  return error instanceof KvError && error.outcome === "unknown";
}
