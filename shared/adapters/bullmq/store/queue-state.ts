// The in-memory state of a queue, shared by all workers, producers and listeners of one client: the
// writer, the caches and the block of job ids.
//
// A watch on the queue's `event/` keys applies the commits of other processes to the caches.

import { randomUUID } from "node:crypto";
import { allSettled } from "../../../all-settled.ts";
import { KEY_BYTES_MAX, RESERVATION_MS } from "../../../limits.ts";
import { utf8Bytes } from "../../../model/record.ts";
import type { KvClient } from "../../../client/client.ts";
import type { Change } from "../../../client/watches/watch.ts";
import { Clock } from "./clock.ts";
import { type ClientSource, Connection, rethrow } from "./connection.ts";
import { GuardKeys } from "./guard-keys.ts";
import { CLIENT_INTERNALS } from "../../../client/requests/client-internals.ts";
import { checkQueue } from "./limits.ts";
import { HeadCache } from "./head-cache.ts";
import { JobIds } from "./job-ids.ts";
import {
  type Child,
  childrenPrefix,
  EVENT_TTL_MS,
  type EventRecord,
  type Fields,
  idOf,
  type JobRecord,
  keyPrefix,
  largeKey,
  logPrefix,
  type Meta,
} from "./schema.ts";
import { type Commit, type Conflict, type Mutation, QueueWriter } from "./queue-writer.ts";
import { Presence } from "./presence.ts";
import { JobReservations } from "./reservations.ts";
import { Subscription } from "./subscription.ts";
import { QUORUM, VersionedCache, type Tx } from "./transaction.ts";

const PAGE_KEYS = 1_000;
const DELETE = { ...QUORUM, found: false } as const;
const SPREAD_MAX = 32;
/** Waiting jobs to prefetch. */
const PREFETCH_MIN = 32;
/** Each commit multiplies the spread by this factor. */
const SPREAD_DECAY = 0.95;

/** Receives the events of a queue's commits. */
export interface EventSink {
  /** @param id `ORDER/PROCESS`. @param chars The length of the event record as JSON */
  push(id: string, events: readonly Fields[], chars: number): void;
  /** Events may have been missed. */
  catchUp(): void;
}

interface StoredEvents {
  readonly id: string;
  readonly events: readonly Fields[];
  readonly ttlMs: number;
}

/** The queues of one client, and the read cache and guards that they share. */
export class QueueRegistry {
  /** Identifies this process in keys. */
  readonly process = randomUUID().slice(0, 8);
  readonly connection: Connection;
  readonly cache: VersionedCache;
  readonly clock: Clock;
  readonly guards: GuardKeys;
  /** Weak, because a process may use any number of queues over time, such as one per user. */
  readonly #queues = new Map<string, WeakRef<QueueState>>();
  readonly #collected = new FinalizationRegistry<string>((key) => {
    if (this.#queues.get(key)?.deref()) return;
    this.#queues.delete(key);
    this.guards.invalidate(this.guards.keyOf(key));
  });

  constructor(source: ClientSource) {
    this.connection = new Connection(source);
    this.cache = new VersionedCache(this.connection);
    this.clock = new Clock(this.connection);
    this.guards = new GuardKeys(this.connection, this.process);
  }

  get kv(): Promise<KvClient> {
    return this.connection.connect();
  }

  /** @param key Such as `bull:mail` */
  queue(key: string): QueueState {
    const known = this.#queues.get(key)?.deref();
    if (known) return known;
    const queue = new QueueState(this, key);
    this.#queues.set(key, new WeakRef(queue));
    this.#collected.register(queue, key);
    return queue;
  }

  committed({ queueKey, order, record, chars }: Commit): void {
    this.#queues.get(queueKey)?.deref()?.apply(`${order}/${this.process}`, record, chars);
  }
}

export class QueueState {
  readonly key: string;
  readonly registry: QueueRegistry;
  readonly clock: Clock;
  readonly waiting: HeadCache;
  readonly delayed: HeadCache;
  readonly subscription: Subscription;
  readonly presence: Presence;
  readonly ids = new JobIds(this);
  readonly sinks = new Set<EventSink>();
  /** False only if all locks of the queue are known to be in `activePlace`. */
  mayHaveOtherLocks = true;
  /** An index key and a record have contradicted each other, since the last scrub began. */
  hasFoundDamage = false;
  /** The key that gets the lock of the next job that this process claims. */
  activePlace: string;
  #activePlaces = 0;
  readonly #writer: QueueWriter;
  readonly #reservations: JobReservations;
  /** Candidates per claim. It grows under contention, so that processes pick different jobs. */
  #spread = 1;
  readonly #background = new Set<Promise<void>>();
  readonly #minutes = new Set<string>();
  #prefetching: Promise<void> | undefined;
  readonly #listeners = new Set<() => void>();

  /** @throws KvError BAD_REQUEST */
  constructor(registry: QueueRegistry, key: string) {
    checkQueue(key);
    this.registry = registry;
    this.clock = registry.clock;
    this.key = key;
    this.activePlace = `active/${registry.process}`;
    this.waiting = new HeadCache((limit) => this.keys("wait/", { limit }));
    this.delayed = new HeadCache((limit) => this.keys("delayed/", { limit }));
    this.#reservations = new JobReservations(this.waiting, {
      reserve: (places, count) => this.#reserve(places, count),
      prefetch: (places) => this.#readJobs(places),
    });
    this.presence = new Presence(registry.connection, this.keyOf("clients/"), registry.process);
    this.subscription = new Subscription(registry.connection, this.keyOf("event/"), {
      receive: (change) => this.#receive(change),
      reset: () => this.#reset(),
    });
    this.#writer = new QueueWriter(
      registry,
      key,
      (commit) => {
        this.#spread = Math.max(1, this.#spread * SPREAD_DECAY);
        registry.committed(commit);
      },
      (conflict) => {
        if (conflict.key.startsWith(this.keyOf("job/"))) this.#onContention(conflict);
      },
    );
  }

  /** What `kv.prefix` adds to every key. Empty until the client has connected. */
  get clientPrefix(): string {
    const { client } = this.registry.connection;
    return (client && CLIENT_INTERNALS.get(client)?.prefix) ?? "";
  }

  /** Adds the queue's key prefix. */
  keyOf(key: string): string {
    return keyPrefix(this.key) + key;
  }

  run<Result>(mutation: Mutation<Result>): Promise<Result> {
    return this.#writer.run(mutation);
  }

  /** Brings the clock up to date, as every mutation does. */
  async syncClock(): Promise<void> {
    if (this.clock.needsSample) await this.run(async () => {});
  }

  /** Starts a new lock key. The full one is deleted when its last job leaves. */
  nextActivePlace(): void {
    this.activePlace = `active/${this.registry.process}-${++this.#activePlaces}`;
    this.mayHaveOtherLocks = true;
  }

  /**
   * Another process changed a job first. Its events normally update the head cache soon. If the
   * conflicts repeat, those events are probably late, so the cache is reloaded.
   */
  #onContention({ key, read, isRepeated }: Conflict): void {
    const { place = "" } = (read ?? {}) as Partial<JobRecord>;
    const latest = this.registry.cache.get(key)?.value as JobRecord | undefined;
    // Spreading gives up the exact order, so it takes a lost claim, and not just a new log line.
    if (/^(?:wait|delayed)\//.test(place) && latest?.place !== place) {
      this.#spread = Math.min(2 * this.#spread, SPREAD_MAX);
      this.#reservations.lost(place);
    }
    this.mayHaveOtherLocks = true;
    if (isRepeated) this.refresh();
  }

  candidateCount({ batchSize }: Tx): number {
    return Math.ceil(batchSize * this.#spread);
  }

  /** The next waiting jobs, without those that the transaction has already claimed. */
  nextPlaces(tx: Tx): readonly string[] {
    const wanted = this.candidateCount(tx);
    const places: string[] = [];
    for (const place of this.waiting) {
      if (places.length >= wanted) break;
      if (!tx.isDeleted(this.keyOf(place))) places.push(place);
    }
    if (this.#spread < 2) return places;
    const first = Math.floor(Math.random() * places.length);
    return [...places.slice(first), ...places.slice(0, first)];
  }

  /** The places that the claims of a transaction should try, with the first jobs in the cache. */
  async candidates(tx: Tx): Promise<readonly string[]> {
    const reserved = await this.#reservations.next(tx.batchSize, (place) => tx.isDeleted(this.keyOf(place)));
    if (reserved.length > 0) return reserved;
    const places = this.nextPlaces(tx);
    await this.#readNext(places.slice(0, tx.batchSize));
    return places;
  }

  /** Reads these jobs, and prefetches the following ones for the next transaction. */
  async #readNext(places: readonly string[]): Promise<void> {
    await this.#prefetching;
    await this.#readJobs(places);
    const following = this.waiting.slice(places.length, places.length + Math.max(PREFETCH_MIN, 2 * places.length));
    const last = following[Math.min(places.length, following.length) - 1];
    if (last === undefined || this.registry.cache.get(this.keyOf(`job/${idOf(last)}`))) return;
    this.#prefetching = this.#readJobs(following).catch(() => {}); // the transaction then reads them
  }

  #readJobs(places: readonly string[]): Promise<void> {
    return this.registry.cache.readMissing(places.map((place) => this.keyOf(`job/${idOf(place)}`)));
  }

  /** Without an answer of the leader, claims fall back to the spread. */
  async #reserve(names: readonly string[], count: number): Promise<readonly number[] | undefined> {
    const { client } = this.registry.connection;
    const session = client && CLIENT_INTERNALS.get(client)?.finder.session;
    if (!session) return undefined;
    const request = { op: "reserve", prefix: this.clientPrefix + this.keyOf(""), names, count } as const;
    return (await session.call(request, undefined, { timeoutMs: RESERVATION_MS }).catch(() => undefined))?.granted;
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    return (await (await this.registry.kv).get(this.keyOf(key), QUORUM).catch(rethrow))?.json<Value>();
  }

  /** Undefined if its key is gone. */
  async getLarge(name: string): Promise<string | undefined> {
    const entry = await this.registry.connection.retry((kv) => kv.get(this.keyOf(largeKey(name)), QUORUM));
    return entry?.text();
  }

  async putLarge(name: string, text: string): Promise<void> {
    await this.put(largeKey(name), text);
  }

  /** Writes a key outside any transaction. */
  async put(key: string, text: string): Promise<void> {
    await this.registry.connection.retry((kv) => kv.put(this.keyOf(key), text, QUORUM));
  }

  async cachedMeta(): Promise<Meta> {
    const key = this.keyOf("meta");
    return ((this.registry.cache.get(key) ?? (await this.registry.cache.read(key))).value as Meta | undefined) ?? {};
  }

  async meta(): Promise<Meta> {
    return (await this.get<Meta>("meta")) ?? {};
  }

  /** Lists keys in order, without the queue's prefix. */
  async keys(prefix: string, options?: ListOptions): Promise<string[]> {
    const keys: string[] = [];
    for await (const key of this.scan(prefix, options)) keys.push(key);
    return keys;
  }

  async *scan(prefix: string, { limit, reverse, from = "", to }: ListOptions = {}): AsyncGenerator<string> {
    const pageKeys = Math.min(limit ?? PAGE_KEYS, PAGE_KEYS);
    // A cluster that cannot sort refuses `from`.
    const options = { prefix: this.keyOf(prefix), reverse, from, to, limit, pageKeys };
    const prefixLength = keyPrefix(this.key).length;
    try {
      const kv = await this.registry.kv;
      // A job's id is escaped in the prefix of its log and its children, which can outgrow any key.
      if (utf8Bytes(this.clientPrefix + options.prefix) > KEY_BYTES_MAX) return;
      for await (const key of kv.scan(options)) yield key.slice(prefixLength);
    } catch (error) {
      rethrow(error);
    }
  }

  async count(prefix: string, { from, to }: Pick<ListOptions, "from" | "to"> = {}): Promise<number> {
    try {
      return (await (await this.registry.kv).count({ prefix: this.keyOf(prefix), from, to })).count;
    } catch (error) {
      rethrow(error);
    }
  }

  /** Reads a page of stored events. @param from Such as `ORDER/PROCESS` */
  async eventPage(from: string): Promise<{ readonly records: readonly StoredEvents[]; readonly isLast: boolean }> {
    const prefix = this.keyOf("event/");
    const options = { prefix, from, values: true, pageKeys: PAGE_KEYS };
    const kv = await this.registry.kv;
    let page = await kv.scanPage(options).catch(rethrow);
    while (page.keys.length === 0 && page.cursor !== undefined)
      page = await kv.scanPage({ ...options, cursor: page.cursor }).catch(rethrow);
    const records = page.entries.map((entry) => ({
      id: entry.key.slice(prefix.length),
      events: entry.json<EventRecord | null>()?.events ?? [],
      ttlMs: entry.ttlMs ?? EVENT_TTL_MS,
    }));
    return { records, isLast: page.cursor === undefined };
  }

  /** @param keys Without the queue's prefix */
  async deleteAll(keys: readonly string[]): Promise<void> {
    const names = keys.map((key) => this.keyOf(key));
    const kv = await this.registry.kv;
    await kv.deleteMany(names, DELETE).catch((error: Error) => rethrow(error.cause ?? error));
  }

  /** Deletes a removed job's logs, child records and large values in the background. */
  sweep(id: string, { hasLogs, hasChildren, largeData, largeResult }: Leftovers): void {
    if (!hasLogs && !hasChildren && largeData === undefined && largeResult === undefined) return;
    const sweep = async (): Promise<void> => {
      const kv = await this.registry.kv;
      if (largeData !== undefined) await kv.delete(this.keyOf(largeKey(largeData)), DELETE);
      // Listeners may still want the result.
      if (largeResult !== undefined)
        await kv.expire(this.keyOf(largeKey(largeResult)), { ...QUORUM, ttlMs: EVENT_TTL_MS });
      if (hasLogs) await this.deleteAll(await this.keys(logPrefix(id)));
      if (!hasChildren) return;
      const keys: string[] = [];
      for await (const child of kv.scan({ prefix: this.keyOf(childrenPrefix(id)), values: true })) {
        const copy = child.json<Child>().largeResult;
        keys.push(child.key, ...(copy === undefined ? [] : [this.keyOf(largeKey(copy))]));
      }
      await kv.deleteMany(keys, DELETE);
    };
    // `removeOrphanedJobs` collects what a failed sweep leaves.
    this.inBackground(sweep());
  }

  /** Tracks best-effort work, and ignores its errors. */
  inBackground(work: Promise<void>): void {
    const done: Promise<void> = work.catch(() => {}).finally(() => this.#background.delete(done));
    this.#background.add(done);
  }

  /** Waits for the running sweeps, and other background work. */
  async swept(): Promise<void> {
    await allSettled(this.#background);
  }

  oncePerMinute(minute: string, work: () => Promise<void>): void {
    if (this.#minutes.has(minute)) return;
    this.#minutes.add(minute);
    if (this.#minutes.size > 10) this.#minutes.delete(this.#minutes.values().next().value as string);
    work().catch(() => {}); // the next minute tries again
  }

  /** Applies a commit, local or remote, to the caches, and wakes the listeners. */
  apply(id: string, { events, put = [], gone = [] }: EventRecord, chars: number): void {
    for (const key of put) {
      if (key.startsWith("wait/")) this.waiting.add(key);
      else if (key.startsWith("delayed/")) this.delayed.add(key);
    }
    for (const key of gone) {
      if (key.startsWith("wait/")) this.waiting.remove(key);
      else if (key.startsWith("delayed/")) this.delayed.remove(key);
    }
    for (const sink of this.sinks) sink.push(id, events, chars);
    for (const listener of this.#listeners) listener();
  }

  /** Waits for the queue's next commit, or for the timeout. */
  async waitForChange(timeoutMs: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    await new Promise<void>((resolve) => {
      const end = (): void => {
        cancel();
        this.#listeners.delete(end);
        signal.removeEventListener("abort", end);
        resolve();
      };
      const cancel = this.clock.after(timeoutMs, end);
      this.#listeners.add(end);
      signal.addEventListener("abort", end);
    });
  }

  #receive({ key, entry }: Change): void {
    const id = key.slice(this.keyOf("event/").length);
    if (!entry || id.endsWith(`/${this.registry.process}`)) return;
    const record = entry.json<EventRecord>();
    const { cache } = this.registry;
    for (const name of [...(record.put ?? []), ...(record.gone ?? [])])
      cache.invalidate(this.keyOf(name === "meta" ? name : `job/${idOf(name)}`));
    // All keys of a transaction have the same version.
    const { job, events } = record;
    const chars = entry.text().length;
    if (job) cache.set(this.keyOf(`job/${idOf(job.place)}`), { version: entry.version, value: job }, chars);
    const claims = events.filter(({ event }) => event === "active").length;
    if (claims > 0) {
      this.mayHaveOtherLocks = true;
      this.#reservations.rivalClaimed(claims);
    }
    this.apply(id, record, chars);
  }

  /** The watch has started or ended. */
  #reset(): void {
    this.mayHaveOtherLocks = true;
    this.invalidate([]);
    for (const sink of this.sinks) sink.catchUp();
    for (const listener of this.#listeners) listener();
  }

  invalidate(keys: readonly string[]): void {
    for (const key of keys) this.registry.cache.invalidate(this.keyOf(key));
    this.refresh();
  }

  /** Like `refresh`, but claims keep their candidates meanwhile. Wakes the waiting workers. */
  async reload(): Promise<void> {
    this.registry.cache.invalidate(this.keyOf("meta"));
    await Promise.all([this.waiting.reload(), this.delayed.reload()]);
    for (const listener of this.#listeners) listener();
  }

  /** Invalidates the head caches and the cached metadata. */
  refresh(): void {
    this.waiting.invalidate();
    this.delayed.invalidate();
    this.registry.cache.invalidate(this.keyOf("meta"));
  }
}

type Leftovers = {
  readonly [Name in "hasLogs" | "hasChildren" | "largeData" | "largeResult"]?: JobRecord[Name] | undefined;
};

interface ListOptions {
  readonly limit?: number | undefined;
  readonly reverse?: boolean | undefined;
  /** `from` and `to` are relative to the prefix. */
  readonly from?: string | undefined;
  readonly to?: string | undefined;
}
