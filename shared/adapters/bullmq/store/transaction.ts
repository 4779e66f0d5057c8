// The read set and write set of an optimistic transaction (`Tx`), and the cache of versioned values
// that serves its reads. queue-writer.ts validates and commits it.

import { type Connection, rethrow } from "./connection.ts";
import type { Fields } from "./schema.ts";

/** Overrides the consistency level of the application's client. */
export const QUORUM = { consistency: "quorum" } as const;
/** The size of the cache, in entries and as JSON. */
const CACHED_MAX = 10_000;
const CACHED_CHARS_MAX = 16_000_000;

export interface Versioned {
  /** Null: the key is absent. */
  readonly version: string | null;
  readonly value: unknown;
}

export interface Write {
  readonly value: unknown;
  readonly ttlMs?: number | undefined;
  /** Same as `value`, if that is this transaction's own copy, which `putField` mutates. */
  readonly fields?: Record<string, unknown>;
}

const ABSENT: Versioned = { version: null, value: undefined };

/** An approximate LRU cache with two generations. Entries may be stale. */
export class VersionedCache {
  readonly #connection: Connection;
  /** When `#young` is full, it replaces `#old`. */
  #young = new Map<string, Versioned>();
  #old = new Map<string, Versioned>();
  /** All that was put into `#young`, including what was replaced since. */
  #youngChars = 0;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  get(key: string): Versioned | undefined {
    return this.#young.get(key) ?? this.#old.get(key);
  }

  /** @param chars The length of the value as JSON */
  set(key: string, entry: Versioned, chars: number): void {
    this.#young.set(key, entry);
    this.#old.delete(key);
    this.#youngChars += chars;
    if (this.#young.size < CACHED_MAX / 2 && this.#youngChars < CACHED_CHARS_MAX / 2) return;
    this.#youngChars = 0;
    this.#old = this.#young;
    this.#young = new Map();
  }

  invalidate(key: string): void {
    this.#young.delete(key);
    this.#old.delete(key);
  }

  async read(key: string): Promise<Versioned> {
    const before = this.get(key);
    const entry = await (await this.#connection.connect()).get(key, QUORUM).catch(rethrow);
    const latest = entry ? { version: entry.version, value: entry.json() } : ABSENT;
    // A commit may have cached a newer version during the read.
    if (this.get(key) === before) this.set(key, latest, entry?.text().length ?? 0);
    return latest;
  }

  async readMissing(keys: readonly string[]): Promise<void> {
    await Promise.all(keys.filter((key) => !this.get(key)).map((key) => this.read(key)));
  }
}

/** Shared by the mutations of a batch. Values are JSON, and must be treated as immutable. */
export class Tx {
  /** The cluster's time */
  readonly nowMs: number;
  /** The sequence number of its event keys. The commit sets it. */
  order = "";
  readonly batchSize: number;
  /** The batch has been rerun several times, usually because of conflicts. */
  readonly isContended: boolean;
  readonly reads = new Map<string, Versioned>();
  readonly writes = new Map<string, Write>();
  readonly increments = new Map<string, number>();
  readonly events: [queueKey: string, fields: Fields][] = [];
  readonly #places = new Map<string, string[]>();
  /** Whether a read was served from the cache or assumed absent, and so may be stale. */
  mayBeStale = false;
  readonly #afterCommit: (() => void)[] = [];
  /** The undo log since the savepoint. */
  readonly #undoLog: (() => void)[] = [];
  /** Keys first read since the savepoint. */
  readonly #newReads: string[] = [];
  readonly #cache: VersionedCache;
  readonly #skipsCache: boolean;

  constructor(cache: VersionedCache, skipsCache: boolean, batchSize: number, isContended: boolean, nowMs: number) {
    this.nowMs = nowMs;
    this.isContended = isContended;
    this.#cache = cache;
    this.#skipsCache = skipsCache;
    this.batchSize = batchSize;
  }

  /**
   * Reads a key into the read set, so that the commit validates it.
   * @param ifUnknown On a cache miss, assume that the key is absent instead of reading it.
   */
  async get<Value>(key: string, ifUnknown?: "absent"): Promise<Value | undefined> {
    const write = this.writes.get(key);
    if (write) return write.value as Value | undefined;
    let entry = this.reads.get(key);
    if (!entry) {
      const cached = this.#skipsCache ? undefined : this.#cache.get(key);
      if (cached) this.mayBeStale = true;
      entry = cached;
      if (!entry && ifUnknown === "absent" && !this.#skipsCache) {
        this.mayBeStale = true;
        entry = ABSENT;
      }
      entry ??= await this.#cache.read(key);
      this.reads.set(key, entry);
      this.#newReads.push(key);
    }
    return entry.value as Value | undefined;
  }

  /** Reads a key without adding it to the read set. */
  async peek<Value>(key: string): Promise<Value | undefined> {
    const write = this.writes.get(key);
    if (write) return write.value as Value | undefined;
    return (this.reads.get(key) ?? this.#cache.get(key) ?? (await this.#cache.read(key))).value as Value | undefined;
  }

  /** Bypasses the cache for a key that seems stale. */
  async reread<Value>(key: string): Promise<Value | undefined> {
    if (this.writes.has(key)) return await this.get<Value>(key);
    const entry = await this.#cache.read(key);
    this.reads.set(key, entry);
    return entry.value as Value | undefined;
  }

  async prefetch(keys: readonly string[]): Promise<void> {
    await this.#cache.readMissing(keys);
  }

  /** The places that the remaining claims of this transaction will try, in order. */
  candidatesOf(queueKey: string): string[] {
    const places = this.#places.get(queueKey) ?? [];
    this.#places.set(queueKey, places);
    return places;
  }

  put(key: string, value: unknown, ttlMs?: number): void {
    this.#write(key, { value, ttlMs });
  }

  delete(key: string): void {
    this.#write(key, { value: undefined });
  }

  /** Sets a field, or removes it for undefined. An object without fields is deleted on commit. */
  async putField(key: string, name: string, value: unknown): Promise<void> {
    let own = this.writes.get(key)?.fields;
    if (!own) {
      // Without a prototype, so that `__proto__` is a name like any other.
      own = Object.assign(Object.create(null) as Record<string, unknown>, await this.get<object>(key, "absent"));
      this.#write(key, { value: own, fields: own });
    }
    const fields = own;
    const before = fields[name];
    this.#undoLog.push(() => setField(fields, name, before));
    setField(fields, name, value);
  }

  /** A blind increment, which does not conflict with concurrent ones. */
  increment(key: string): void {
    const before = this.increments.get(key);
    this.#undoLog.push(() => (before === undefined ? this.increments.delete(key) : this.increments.set(key, before)));
    this.increments.set(key, (before ?? 0) + 1);
  }

  isDeleted(key: string): boolean {
    const write = this.writes.get(key);
    return write !== undefined && write.value === undefined;
  }

  event(queueKey: string, event: string, fields: Readonly<Record<string, string | number | undefined>> = {}): void {
    const texts: Record<string, string> = { event };
    for (const name in fields) if (fields[name] !== undefined) texts[name] = String(fields[name]);
    this.events.push([queueKey, texts]);
    this.#undoLog.push(() => this.events.pop());
  }

  afterCommit(work: () => void): void {
    this.#afterCommit.push(work);
    this.#undoLog.push(() => this.#afterCommit.pop());
  }

  committed(): void {
    for (const work of this.#afterCommit) work();
  }

  savepoint(): void {
    this.#undoLog.length = 0;
    this.#newReads.length = 0;
  }

  /** Rolls back to the savepoint. Without `withReads`, the commit still validates the reads. */
  rollback(withReads: boolean): void {
    for (const step of this.#undoLog.toReversed()) step();
    if (withReads) for (const key of this.#newReads) this.reads.delete(key);
    this.savepoint();
  }

  hasMoreKeysThan(max: number): boolean {
    let count = this.reads.size + this.increments.size;
    if (count + this.writes.size <= max) return false;
    for (const key of this.writes.keys()) if (!this.reads.has(key)) count++;
    return count > max;
  }

  #write(key: string, write: Write): void {
    const before = this.writes.get(key);
    this.#undoLog.push(() => (before ? this.writes.set(key, before) : this.writes.delete(key)));
    this.writes.set(key, write);
  }
}

function setField(fields: Record<string, unknown>, name: string, value: unknown): void {
  if (value === undefined) delete fields[name];
  else fields[name] = value;
}
