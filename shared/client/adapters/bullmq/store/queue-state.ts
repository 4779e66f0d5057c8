// The in-memory state of a queue, shared by all workers, producers and listeners of one client: the
// batcher, the caches, the block of job ids and the buffer of recent events.
//
// A watch on the queue's `event/` keys applies the commits of other processes to the caches.

import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { KvClient } from "../../../client.ts";
import type { Watch } from "../../../watch.ts";
import { Clock } from "./clock.ts";
import { Fences } from "./fences.ts";
import { checkQueue } from "./limits.ts";
import { HeadCache } from "./head-cache.ts";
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
  stateOf,
} from "./schema.ts";
import type { CountCache } from "./count-cache.ts";
import { Batcher, type Commit, type Mutation } from "./batcher.ts";
import { QUORUM, ReadCache, type Tx } from "./transaction.ts";

/** Events that stay buffered for the listeners of this process. */
const EVENTS_MAX = 10_000;

/** Job ids that a process reserves with one increment. */
const ID_BLOCK = 500;
const PAGE_KEYS = 1_000;
const WATCH_PAUSE_MS = 1_000;
const CLIENTS_TTL_MS = 60_000;
const SPREAD_MAX = 32;
/** Waiting jobs to prefetch. */
const PREFETCH_MIN = 32;
/** Each commit multiplies the spread by this factor. */
const SPREAD_DECAY = 0.95;

/** An event, with the id from which a listener can resume. */
export interface QueueEvent {
  readonly id: string;
  readonly fields: Fields;
}

/** The queues of one client, and the read cache and fences that they share. */
export class QueueRegistry {
  /** Identifies this process in keys. */
  readonly process = randomUUID().slice(0, 8);
  readonly kv: Promise<KvClient>;
  readonly cache: ReadCache;
  readonly clock = new Clock();
  readonly fences: Fences;
  readonly #queues = new Map<string, QueueState>();

  constructor(kv: Promise<KvClient>) {
    this.kv = kv;
    this.cache = new ReadCache(kv);
    this.fences = new Fences(kv, this.process);
  }

  /** @param key Such as `bull:mail` */
  queue(key: string): QueueState {
    const queue = this.#queues.get(key) ?? new QueueState(this, key);
    this.#queues.set(key, queue);
    return queue;
  }

  committed({ queueKey, order, record }: Commit): void {
    this.#queues.get(queueKey)?.apply(`${order}/${this.process}`, record);
  }
}

export class QueueState {
  readonly key: string;
  readonly registry: QueueRegistry;
  readonly clock: Clock;
  readonly waiting: HeadCache;
  readonly delayed: HeadCache;
  /** By state. Only valid while this process is subscribed to the queue. */
  readonly countCaches = new Map<string, CountCache>();
  /** Results of slow counts, and when they expire. */
  readonly slowCounts = new Map<string, { readonly count: number; readonly untilMs: number }>();
  /** The key that gets the lock of the next job that this process claims. */
  activePlace: string;
  #activePlaces = 0;
  readonly #batcher: Batcher;
  /** Candidates per claim. It grows under contention, so that processes pick different jobs. */
  #spread = 1;
  #subscribers = 0;
  readonly #clients: string[] = [];
  #renewal: NodeJS.Timeout | undefined;
  readonly #sweeps = new Set<Promise<void>>();
  readonly #minutes = new Set<string>();
  #prefetching: Promise<void> | undefined;
  #nextId = 1;
  #lastId = 0;
  #reservingIds: Promise<void> | undefined;
  #watch: Watch | undefined;
  #watching: Promise<void> | undefined;
  readonly #listeners = new Set<() => void>();
  #events: QueueEvent[] = [];
  #dropped = 0;

  /** @throws KvError BAD_REQUEST */
  constructor(registry: QueueRegistry, key: string) {
    checkQueue(key);
    this.registry = registry;
    this.clock = registry.clock;
    this.key = key;
    this.activePlace = `active/${registry.process}`;
    this.waiting = new HeadCache((limit) => this.keys("wait/", { limit }));
    this.delayed = new HeadCache((limit) => this.keys("delayed/", { limit }));
    this.#batcher = new Batcher(
      registry,
      (commit) => {
        this.#spread = Math.max(1, this.#spread * SPREAD_DECAY);
        registry.committed(commit);
      },
      (conflict, isRepeated) => {
        if (conflict.startsWith(this.keyOf("job/"))) this.#onContention(isRepeated);
      },
    );
  }

  /** Adds the queue's key prefix. */
  keyOf(key: string): string {
    return keyPrefix(this.key) + key;
  }

  run<Result>(mutation: Mutation<Result>): Promise<Result> {
    return this.#batcher.run(mutation);
  }

  /** Starts a new lock key. The full one is deleted when its last job leaves. */
  nextActivePlace(): void {
    this.activePlace = `active/${this.registry.process}-${++this.#activePlaces}`;
  }

  /**
   * Another process claimed a job first. Its events normally update the head cache soon. If the
   * conflicts repeat, those events are probably late, so the cache is reloaded.
   */
  #onContention(isRepeated: boolean): void {
    this.#spread = Math.min(2 * this.#spread, SPREAD_MAX);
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

  /** Reads these jobs, and prefetches the following ones for the next transaction. */
  async readNext(places: readonly string[]): Promise<void> {
    const { cache } = this.registry;
    const keysOf = (some: readonly string[]): string[] => some.map((place) => this.keyOf(`job/${idOf(place)}`));
    await this.#prefetching;
    await cache.readMissing(keysOf(places));
    const following = keysOf(
      this.waiting.slice(places.length, places.length + Math.max(PREFETCH_MIN, 2 * places.length)),
    );
    const last = following[Math.min(places.length, following.length) - 1];
    if (last === undefined || cache.get(last)) return;
    this.#prefetching = cache.readMissing(following).catch(() => {}); // the transaction then reads them
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    return (await (await this.registry.kv).get(this.keyOf(key), QUORUM))?.json<Value>();
  }

  async getLarge(name: string): Promise<string> {
    return (await (await this.registry.kv).get(this.keyOf(largeKey(name)), QUORUM))?.text() ?? "null";
  }

  async putLarge(name: string, text: string): Promise<void> {
    await (await this.registry.kv).put(this.keyOf(largeKey(name)), text, QUORUM);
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
    for await (const key of (await this.registry.kv).scan(options)) yield key.slice(prefixLength);
  }

  /** @param keys Without the queue's prefix */
  async deleteAll(keys: readonly string[]): Promise<void> {
    const names = keys.map((key) => this.keyOf(key));
    await (await this.registry.kv).deleteMany(names, { found: false });
  }

  /** Deletes a removed job's logs, child records and large values in the background. */
  sweep(id: string, { hasLogs, hasChildren, largeData, largeResult }: Leftovers): void {
    const sweep = async (): Promise<void> => {
      const kv = await this.registry.kv;
      if (largeData !== undefined) await kv.delete(this.keyOf(largeKey(largeData)), { found: false });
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
      await kv.deleteMany(keys, { found: false });
    };
    // `removeOrphanedJobs` collects what a failed sweep leaves.
    const done: Promise<void> = sweep()
      .catch(() => {})
      .finally(() => this.#sweeps.delete(done));
    this.#sweeps.add(done);
  }

  /** Waits for the running sweeps. */
  async swept(): Promise<void> {
    await Promise.all(this.#sweeps);
  }

  oncePerMinute(minute: string, work: () => Promise<void>): void {
    if (this.#minutes.has(minute)) return;
    this.#minutes.add(minute);
    if (this.#minutes.size > 10) this.#minutes.delete(this.#minutes.values().next().value as string);
    work().catch(() => {}); // the next minute tries again
  }

  async newId(): Promise<string> {
    while (this.#nextId > this.#lastId) {
      this.#reservingIds ??= this.#reserveIds().finally(() => (this.#reservingIds = undefined));
      await this.#reservingIds;
    }
    return String(this.#nextId++);
  }

  async #reserveIds(): Promise<void> {
    const { value } = await (await this.registry.kv).increment(this.keyOf("id"), ID_BLOCK, QUORUM);
    [this.#nextId, this.#lastId] = [value - ID_BLOCK + 1, value];
  }

  /** Subscribes to the queue's events. Reference-counted: pair it with `unsubscribe`. */
  async subscribe(): Promise<void> {
    this.#subscribers++;
    this.#watching ??= this.#startWatch();
    await this.#watching;
  }

  unsubscribe(): void {
    if (--this.#subscribers > 0) return;
    clearInterval(this.#renewal);
    this.#watch?.close();
    this.#watching = undefined;
    this.countCaches.clear();
  }

  /** Adds or removes a worker's or listener's name in `clients/PROCESS`, which is a lease. */
  async register(name: string, isPresent: boolean): Promise<void> {
    if (isPresent) this.#clients.push(name);
    else this.#clients.splice(this.#clients.indexOf(name), 1);
    clearInterval(this.#renewal);
    this.#renewal = setInterval(() => void this.#writeClients().catch(() => {}), CLIENTS_TTL_MS / 3).unref();
    await this.#writeClients();
  }

  async clients(): Promise<string[]> {
    const lists = await Promise.all((await this.keys("clients/")).map((key) => this.get<string[]>(key)));
    return lists.flatMap((names) => names ?? []);
  }

  async #writeClients(): Promise<void> {
    const key = this.keyOf(`clients/${this.registry.process}`);
    if (this.#clients.length > 0)
      await (await this.registry.kv).putJson(key, this.#clients, { ...QUORUM, ttlMs: CLIENTS_TTL_MS });
    else await (await this.registry.kv).delete(key, { found: false });
  }

  /** Applies a commit, local or remote, to the caches, and wakes the listeners. */
  apply(id: string, { events, put = [], gone = [] }: EventRecord): void {
    for (const key of put) {
      if (key.startsWith("wait/")) this.waiting.add(key);
      else if (key.startsWith("delayed/")) this.delayed.add(key);
    }
    for (const key of gone) {
      if (key.startsWith("wait/")) this.waiting.remove(key);
      else if (key.startsWith("delayed/")) this.delayed.remove(key);
    }
    for (const key of [...put, ...gone]) this.countCaches.get(stateOf(key))?.changed(key);
    for (const [index, fields] of events.entries()) this.#events.push({ id: `${id}/${index}`, fields });
    if (this.#events.length > 2 * EVENTS_MAX) {
      this.#dropped += EVENTS_MAX;
      this.#events = this.#events.slice(EVENTS_MAX);
    }
    for (const listener of this.#listeners) listener();
  }

  /** The offset of the next event. */
  get eventCount(): number {
    return this.#dropped + this.#events.length;
  }

  eventsFrom(position: number): readonly QueueEvent[] {
    return this.#events.slice(Math.max(0, position - this.#dropped));
  }

  /** Waits for the queue's next commit, or for the timeout. */
  async waitForChange(timeoutMs: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    await new Promise<void>((resolve) => {
      const end = (): void => {
        clearTimeout(timer);
        this.#listeners.delete(end);
        signal.removeEventListener("abort", end);
        resolve();
      };
      const timer = setTimeout(end, Math.max(1, Math.min(timeoutMs, 2 ** 31 - 1)));
      this.#listeners.add(end);
      signal.addEventListener("abort", end);
    });
  }

  /** Resolves once the watch is established. */
  async #startWatch(): Promise<void> {
    const watch = (await this.registry.kv).watch({ prefix: this.keyOf("event/"), since: "now" });
    this.#watch = watch;
    void this.#consume(watch);
    await watch.ready;
    this.countCaches.clear();
    this.refresh();
  }

  async #consume(watch: Watch): Promise<void> {
    try {
      for await (const { key, entry } of watch) {
        const id = key.slice(this.keyOf("event/").length);
        if (id.endsWith(`/${this.registry.process}`)) continue;
        // Release 0.3.0 stores null for an aborted transaction.
        const record = entry?.json<EventRecord | null>();
        if (!entry || !record) continue;
        for (const name of [...(record.put ?? []), ...(record.gone ?? [])])
          this.registry.cache.invalidate(this.keyOf(name === "meta" ? name : `job/${idOf(name)}`));
        // All keys of a transaction have the same version.
        const { job } = record;
        if (job) this.registry.cache.set(this.keyOf(`job/${idOf(job.place)}`), { version: entry.version, value: job });
        this.apply(id, record);
      }
      return; // the last subscriber left, or the client was closed
    } catch {
      // The disconnect outlasted the watch's history. Resubscribe, which resets the caches.
      await sleep(WATCH_PAUSE_MS);
    }
    if (this.#watch === watch && this.#subscribers > 0) await this.#startWatch().catch(() => {});
  }

  invalidate(keys: readonly string[]): void {
    for (const key of keys) this.registry.cache.invalidate(this.keyOf(key));
    this.countCaches.clear();
    this.refresh();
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
