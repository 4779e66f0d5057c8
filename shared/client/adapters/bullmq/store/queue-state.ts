// What all workers, queues and listeners of a process share for one queue: what is known of its
// keys, its transactions, the jobs that come next, and its latest events.

import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { KvClient } from "../../../client.ts";
import type { Watch } from "../../../watch.ts";
import { Fences } from "./fences.ts";
import { checkQueue } from "./limits.ts";
import { Line } from "./head-cache.ts";
import {
  beginning,
  type Child,
  childrenPrefix,
  EVENT_TTL_MS,
  type EventRecord,
  type Fields,
  idOf,
  type JobRecord,
  largeKey,
  logPrefix,
  type Meta,
  stateOf,
} from "./schema.ts";
import type { Tally } from "./count-cache.ts";
import { type Done, type Move, Transactions } from "./batcher.ts";
import { Cache, QUORUM, type Tx } from "./transaction.ts";

/** Events that are kept for listeners of this process. */
const EVENTS_MAX = 10_000;

/** Numbers for jobs that a process takes at a time. */
const IDS = 500;
/** Keys that one request lists. */
const PAGE_KEYS = 1_000;
const WATCH_PAUSE_MS = 1_000;
const CLIENTS_TTL_MS = 60_000;
const SPREAD_MAX = 32;
/** Waiting jobs that are read before a worker needs them. */
const AHEAD_MIN = 32;
/** Each transaction without a conflict lets it choose among this many times as many. */
const CALM = 0.95;

/** An event, and the id with which a listener can go on after it. */
export interface KnownEvent {
  readonly id: string;
  readonly fields: Fields;
}

/** The queues of one client. */
export class Site {
  /** Names this process in keys. */
  readonly process = randomUUID().slice(0, 8);
  readonly kv: Promise<KvClient>;
  readonly cache: Cache;
  readonly fences: Fences;
  readonly #queues = new Map<string, SharedQueue>();

  constructor(kv: Promise<KvClient>) {
    this.kv = kv;
    this.cache = new Cache(kv);
    this.fences = new Fences(kv, this.process);
  }

  /** @param key Such as `bull:mail` */
  queue(key: string): SharedQueue {
    const known = this.#queues.get(key) ?? new SharedQueue(this, key);
    this.#queues.set(key, known);
    return known;
  }

  committed({ queueKey, order, record }: Done): void {
    this.#queues.get(queueKey)?.learn(`${order}/${this.process}`, record);
  }
}

export class SharedQueue {
  readonly key: string;
  readonly site: Site;
  readonly waiting: Line;
  readonly delayed: Line;
  /** Counts of long lists, by state. They only stay right while this process follows the queue. */
  readonly tallies = new Map<string, Tally>();
  /** Counts that have taken long, and until when they are good enough. */
  readonly slowCounts = new Map<string, { readonly count: number; readonly untilMs: number }>();
  /** Where this process puts the lock of the next job that it starts. */
  activePlace: string;
  #activePlaces = 0;
  readonly #transactions: Transactions;
  /** Others want the same jobs: this process chooses among this many times as many as it needs. */
  #spread = 1;
  #users = 0;
  readonly #clients: string[] = [];
  #renewal: NodeJS.Timeout | undefined;
  readonly #sweeps = new Set<Promise<void>>();
  readonly #minutes = new Set<string>();
  #readingAhead: Promise<void> | undefined;
  #nextId = 1;
  #lastId = 0;
  #takingIds: Promise<void> | undefined;
  #watch: Watch | undefined;
  #following: Promise<void> | undefined;
  readonly #listeners = new Set<() => void>();
  #events: KnownEvent[] = [];
  /** How many events came before `#events`. */
  #dropped = 0;

  /** @throws KvError BAD_REQUEST */
  constructor(site: Site, key: string) {
    checkQueue(key);
    this.site = site;
    this.key = key;
    this.activePlace = `active/${site.process}`;
    this.waiting = new Line((limit) => this.keys("wait/", { limit }));
    this.delayed = new Line((limit) => this.keys("delayed/", { limit }));
    this.#transactions = new Transactions(
      site,
      (done) => {
        this.#spread = Math.max(1, this.#spread * CALM);
        site.committed(done);
      },
      (conflict, isAgain) => {
        if (conflict.startsWith(this.name("job/"))) this.#compete(isAgain);
      },
    );
  }

  /** The whole key. */
  name(key: string): string {
    return beginning(this.key) + key;
  }

  run<Result>(move: Move<Result>): Promise<Result> {
    return this.#transactions.run(move);
  }

  /** `activePlace` is full. It is deleted when its jobs have ended. */
  nextActivePlace(): void {
    this.activePlace = `active/${this.site.process}-${++this.#activePlaces}`;
  }

  /**
   * Others have taken a job that we wanted. Their events will soon tell what else they have taken.
   * @param isAgain It happens again and again, so these events seem to be late.
   */
  #compete(isAgain: boolean): void {
    this.#spread = Math.min(2 * this.#spread, SPREAD_MAX);
    if (isAgain) this.refresh();
  }

  /** Among how many jobs the moves of a transaction choose. */
  wantedBy({ together }: Tx): number {
    return Math.ceil(together * this.#spread);
  }

  /** Where the next jobs wait that no earlier move of the transaction takes. */
  nextPlaces(tx: Tx): readonly string[] {
    const wanted = this.wantedBy(tx);
    const places: string[] = [];
    for (const place of this.waiting) {
      if (places.length >= wanted) break;
      if (!tx.isDeleted(this.name(place))) places.push(place);
    }
    if (this.#spread < 2) return places;
    const first = Math.floor(Math.random() * places.length);
    return [...places.slice(first), ...places.slice(0, first)];
  }

  /**
   * Reads the next jobs, and begins to read those behind them: so the next transaction need not wait
   * for its jobs.
   */
  async readNext(places: readonly string[]): Promise<void> {
    const { cache } = this.site;
    const keysOf = (some: readonly string[]): string[] => some.map((place) => this.name(`job/${idOf(place)}`));
    await this.#readingAhead;
    await cache.readMissing(keysOf(places));
    const behind = keysOf(this.waiting.slice(places.length, places.length + Math.max(AHEAD_MIN, 2 * places.length)));
    const last = behind[Math.min(places.length, behind.length) - 1];
    if (last === undefined || cache.get(last)) return;
    this.#readingAhead = cache.readMissing(behind).catch(() => {}); // the transaction then reads them
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    return (await (await this.site.kv).get(this.name(key), QUORUM))?.json<Value>();
  }

  /** Data or a result that has a key of its own. */
  async getLarge(name: string): Promise<string> {
    return (await (await this.site.kv).get(this.name(largeKey(name)), QUORUM))?.text() ?? "null";
  }

  async putLarge(name: string, text: string): Promise<void> {
    await (await this.site.kv).put(this.name(largeKey(name)), text, QUORUM);
  }

  /** The same as `meta`, as far as this process knows. */
  async settings(): Promise<Meta> {
    const key = this.name("meta");
    return ((this.site.cache.get(key) ?? (await this.site.cache.read(key))).value as Meta | undefined) ?? {};
  }

  async meta(): Promise<Meta> {
    return (await this.get<Meta>("meta")) ?? {};
  }

  /** Keys in order, without the beginning that all have. */
  async keys(prefix: string, options?: ListOptions): Promise<string[]> {
    const keys: string[] = [];
    for await (const key of this.scan(prefix, options)) keys.push(key);
    return keys;
  }

  async *scan(prefix: string, { limit, reverse, from = "", to }: ListOptions = {}): AsyncGenerator<string> {
    const pageKeys = Math.min(limit ?? PAGE_KEYS, PAGE_KEYS);
    // A cluster that cannot sort refuses `from`.
    const options = { prefix: this.name(prefix), reverse, from, to, limit, pageKeys };
    const hidden = beginning(this.key).length;
    for await (const key of (await this.site.kv).scan(options)) yield key.slice(hidden);
  }

  /** @param keys Without the beginning that all have */
  async deleteAll(keys: readonly string[]): Promise<void> {
    const names = keys.map((key) => this.name(key));
    await (await this.site.kv).deleteMany(names, { found: false });
  }

  /** Deletes what a deleted job leaves behind. */
  sweep(id: string, { hasLogs, hasChildren, largeData, largeResult }: Leftovers): void {
    const sweep = async (): Promise<void> => {
      const kv = await this.site.kv;
      if (largeData !== undefined) await kv.delete(this.name(largeKey(largeData)), { found: false });
      // Listeners may still want the result.
      if (largeResult !== undefined)
        await kv.expire(this.name(largeKey(largeResult)), { ...QUORUM, ttlMs: EVENT_TTL_MS });
      if (hasLogs) await this.deleteAll(await this.keys(logPrefix(id)));
      if (!hasChildren) return;
      const keys: string[] = [];
      for await (const child of kv.scan({ prefix: this.name(childrenPrefix(id)), values: true })) {
        const copy = child.json<Child>().largeResult;
        keys.push(child.key, ...(copy === undefined ? [] : [this.name(largeKey(copy))]));
      }
      await kv.deleteMany(keys, { found: false });
    };
    // `removeOrphanedJobs` finds what stays.
    const done: Promise<void> = sweep()
      .catch(() => {})
      .finally(() => this.#sweeps.delete(done));
    this.#sweeps.add(done);
  }

  /** All that deleted jobs have left behind is gone. */
  async swept(): Promise<void> {
    await Promise.all(this.#sweeps);
  }

  /** Runs something if it has not run for this minute. */
  onceInMinute(minute: string, work: () => Promise<void>): void {
    if (this.#minutes.has(minute)) return;
    this.#minutes.add(minute);
    if (this.#minutes.size > 10) this.#minutes.delete(this.#minutes.values().next().value as string);
    work().catch(() => {}); // the next minute tries again
  }

  /** A new number for a job. A process takes some hundred at a time. */
  async newId(): Promise<string> {
    while (this.#nextId > this.#lastId) {
      this.#takingIds ??= this.#takeIds().finally(() => (this.#takingIds = undefined));
      await this.#takingIds;
    }
    return String(this.#nextId++);
  }

  async #takeIds(): Promise<void> {
    const { value } = await (await this.site.kv).increment(this.name("id"), IDS, QUORUM);
    [this.#nextId, this.#lastId] = [value - IDS + 1, value];
  }

  /** Follows what other processes do. Call `leave` at the end. */
  async join(): Promise<void> {
    this.#users++;
    this.#following ??= this.#follow();
    await this.#following;
  }

  leave(): void {
    if (--this.#users > 0) return;
    clearInterval(this.#renewal);
    this.#watch?.close();
    this.#following = undefined;
    this.tallies.clear();
  }

  /**
   * Adds the name of a worker or listener, or removes it. `clients/PROCESS` has those of a process.
   */
  async register(name: string, isHere: boolean): Promise<void> {
    if (isHere) this.#clients.push(name);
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
    const key = this.name(`clients/${this.site.process}`);
    if (this.#clients.length > 0)
      await (await this.site.kv).putJson(key, this.#clients, { ...QUORUM, ttlMs: CLIENTS_TTL_MS });
    else await (await this.site.kv).delete(key, { found: false });
  }

  /** @param id Of the transaction */
  learn(id: string, { events, put = [], gone = [] }: EventRecord): void {
    for (const key of put) {
      if (key.startsWith("wait/")) this.waiting.add(key);
      else if (key.startsWith("delayed/")) this.delayed.add(key);
    }
    for (const key of gone) {
      if (key.startsWith("wait/")) this.waiting.remove(key);
      else if (key.startsWith("delayed/")) this.delayed.remove(key);
    }
    for (const key of [...put, ...gone]) this.tallies.get(stateOf(key))?.changed(key);
    for (const [index, fields] of events.entries()) this.#events.push({ id: `${id}/${index}`, fields });
    if (this.#events.length > 2 * EVENTS_MAX) {
      this.#dropped += EVENTS_MAX;
      this.#events = this.#events.slice(EVENTS_MAX);
    }
    for (const listener of this.#listeners) listener();
  }

  /** How many events there have been since this process follows the queue. */
  get eventCount(): number {
    return this.#dropped + this.#events.length;
  }

  eventsFrom(position: number): readonly KnownEvent[] {
    return this.#events.slice(Math.max(0, position - this.#dropped));
  }

  /** Waits until something happens in the queue, or for this long. */
  async change(timeoutMs: number, signal: AbortSignal): Promise<void> {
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

  /** @returns when nothing is missed any more */
  async #follow(): Promise<void> {
    const watch = (await this.site.kv).watch({ prefix: this.name("event/"), since: "now" });
    this.#watch = watch;
    void this.#hear(watch);
    await watch.ready;
    this.tallies.clear();
    this.refresh();
  }

  async #hear(watch: Watch): Promise<void> {
    try {
      for await (const { key, entry } of watch) {
        const id = key.slice(this.name("event/").length);
        if (id.endsWith(`/${this.site.process}`)) continue;
        // Version 0.3.0 has stored null for transactions that it had given up.
        const record = entry?.json<EventRecord | null>();
        if (!entry || !record) continue;
        for (const name of [...(record.put ?? []), ...(record.gone ?? [])])
          this.site.cache.forget(this.name(name === "meta" ? name : `job/${idOf(name)}`));
        // All keys of a transaction have the same version.
        const { job } = record;
        if (job) this.site.cache.set(this.name(`job/${idOf(job.place)}`), { version: entry.version, value: job });
        this.learn(id, record);
      }
      return; // nobody follows the queue any more, or the client was closed
    } catch {
      // The network was away for so long that events are forgotten.
      await sleep(WATCH_PAUSE_MS);
    }
    if (this.#watch === watch && this.#users > 0) await this.#follow().catch(() => {});
  }

  /** @param keys What was deleted */
  forget(keys: readonly string[]): void {
    for (const key of keys) this.site.cache.forget(this.name(key));
    this.tallies.clear();
    this.refresh();
  }

  /** What is known here of the lines may be old. */
  refresh(): void {
    this.waiting.forget();
    this.delayed.forget();
    this.site.cache.forget(this.name("meta"));
  }
}

type Leftovers = {
  readonly [Name in "hasLogs" | "hasChildren" | "largeData" | "largeResult"]?: JobRecord[Name] | undefined;
};

interface ListOptions {
  readonly limit?: number | undefined;
  readonly reverse?: boolean | undefined;
  /** Of what follows the prefix */
  readonly from?: string | undefined;
  readonly to?: string | undefined;
}
