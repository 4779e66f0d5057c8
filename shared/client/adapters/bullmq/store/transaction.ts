// What a transaction reads and writes, and what this process knows of the keys.

import type { KvClient } from "../../../client.ts";
import type { Fields } from "./schema.ts";

/** Also if the application's client has another level. */
export const QUORUM = { consistency: "quorum" } as const;
const CACHED_MAX = 10_000;

export interface Known {
  /** Null: the key is absent. */
  readonly version: string | null;
  readonly value: unknown;
}

export interface Write {
  readonly value: unknown;
  readonly ttlMs?: number | undefined;
  /** The value, if it is an object of this transaction, whose fields change. */
  readonly fields?: Record<string, unknown>;
}

const ABSENT: Known = { version: null, value: undefined };

/** What this process knows of the keys, at least for as long as it works on them. */
export class Cache {
  readonly kv: Promise<KvClient>;
  /** When `#young` is full, it takes the place of `#old`. */
  #young = new Map<string, Known>();
  #old = new Map<string, Known>();

  constructor(kv: Promise<KvClient>) {
    this.kv = kv;
  }

  get(key: string): Known | undefined {
    return this.#young.get(key) ?? this.#old.get(key);
  }

  set(key: string, known: Known): void {
    this.#young.set(key, known);
    if (this.#young.size < CACHED_MAX / 2) return;
    this.#old = this.#young;
    this.#young = new Map();
  }

  forget(key: string): void {
    this.#young.delete(key);
    this.#old.delete(key);
  }

  async read(key: string): Promise<Known> {
    const before = this.get(key);
    const entry = await (await this.kv).get(key, QUORUM);
    const known = entry ? { version: entry.version, value: entry.json() } : ABSENT;
    // Another process may have written the key meanwhile, and knows more.
    if (this.get(key) === before) this.set(key, known);
    return known;
  }

  /** Reads those keys that are not known, all at once. */
  async readMissing(keys: readonly string[]): Promise<void> {
    await Promise.all(keys.filter((key) => !this.get(key)).map((key) => this.read(key)));
  }
}

/** What the moves of a transaction read and write. Values are JSON, and nobody changes them. */
export class Tx {
  readonly nowMs = Date.now();
  /** How many moves may share the transaction. */
  readonly together: number;
  /** Others have changed the same keys again and again. */
  readonly isContended: boolean;
  readonly reads = new Map<string, Known>();
  readonly writes = new Map<string, Write>();
  readonly increments = new Map<string, number>();
  readonly events: [queueKey: string, fields: Fields][] = [];
  readonly #places = new Map<string, string[]>();
  /** Whether something was read that may be old. */
  isGuess = false;
  /** What is done when it has happened. */
  readonly #afterwards: (() => void)[] = [];
  /** Takes back what the latest move has written, the last one first. */
  readonly #undo: (() => void)[] = [];
  /** What only the latest move has read. */
  readonly #newReads: string[] = [];
  readonly #cache: Cache;
  readonly #isFresh: boolean;

  /** @param isFresh What is known is not good enough: everything is read. */
  constructor(cache: Cache, isFresh: boolean, together: number, isContended: boolean) {
    this.isContended = isContended;
    this.#cache = cache;
    this.#isFresh = isFresh;
    this.together = together;
  }

  /** Nobody else changes the key before the transaction ends, or the move runs again. */
  async get<Value>(key: string, ifUnknown?: "absent"): Promise<Value | undefined> {
    const write = this.writes.get(key);
    if (write) return write.value as Value | undefined;
    let known = this.reads.get(key);
    if (!known) {
      const cached = this.#isFresh ? undefined : this.#cache.get(key);
      if (cached) this.isGuess = true;
      known = cached;
      if (!known && ifUnknown === "absent" && !this.#isFresh) {
        this.isGuess = true;
        known = ABSENT;
      }
      known ??= await this.#cache.read(key);
      this.reads.set(key, known);
      this.#newReads.push(key);
    }
    return known.value as Value | undefined;
  }

  /** Others may change the key meanwhile. */
  async peek<Value>(key: string): Promise<Value | undefined> {
    const write = this.writes.get(key);
    if (write) return write.value as Value | undefined;
    return (this.reads.get(key) ?? this.#cache.get(key) ?? (await this.#cache.read(key))).value as Value | undefined;
  }

  /** Reads a key again that seems to be old. */
  async reread<Value>(key: string): Promise<Value | undefined> {
    if (this.writes.has(key)) return await this.get<Value>(key);
    const known = await this.#cache.read(key);
    this.reads.set(key, known);
    return known.value as Value | undefined;
  }

  /** Reads records that this move or the next ones will need. */
  async expect(keys: readonly string[]): Promise<void> {
    await this.#cache.readMissing(keys);
  }

  /** Where the jobs wait that the next moves try, in order. */
  placesOf(queueKey: string): string[] {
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

  /**
   * Changes one field of an object. Without fields, the key is deleted. @param value Undefined:
   * removes it.
   */
  async putField(key: string, name: string, value: unknown): Promise<void> {
    let own = this.writes.get(key)?.fields;
    if (!own) {
      // Without a prototype, so that `__proto__` is a name like any other.
      own = Object.assign(Object.create(null) as Record<string, unknown>, await this.get<object>(key, "absent"));
      this.#write(key, { value: own, fields: own });
    }
    const fields = own;
    const before = fields[name];
    this.#undo.push(() => setField(fields, name, before));
    setField(fields, name, value);
  }

  /** Adds one to a counter. Others may add to it meanwhile. */
  increment(key: string): void {
    const before = this.increments.get(key) ?? 0;
    this.#undo.push(() => this.increments.set(key, before));
    this.increments.set(key, before + 1);
  }

  isDeleted(key: string): boolean {
    const write = this.writes.get(key);
    return write !== undefined && write.value === undefined;
  }

  event(queueKey: string, event: string, fields: Readonly<Record<string, string | number | undefined>> = {}): void {
    const texts: Record<string, string> = { event };
    for (const name in fields) if (fields[name] !== undefined) texts[name] = String(fields[name]);
    this.events.push([queueKey, texts]);
    this.#undo.push(() => this.events.pop());
  }

  afterwards(work: () => void): void {
    this.#afterwards.push(work);
    this.#undo.push(() => this.#afterwards.pop());
  }

  happened(): void {
    for (const work of this.#afterwards) work();
  }

  /** The next move begins. */
  keep(): void {
    this.#undo.length = 0;
    this.#newReads.length = 0;
  }

  /**
   * Takes back what the latest move has done.
   * @param withReads If not, what the move has read still has to be there at the end.
   */
  undo(withReads: boolean): void {
    for (const step of this.#undo.toReversed()) step();
    if (withReads) for (const key of this.#newReads) this.reads.delete(key);
    this.keep();
  }

  hasMoreKeysThan(most: number): boolean {
    let count = this.reads.size + this.increments.size;
    if (count + this.writes.size <= most) return false;
    for (const key of this.writes.keys()) if (!this.reads.has(key)) count++;
    return count > most;
  }

  #write(key: string, write: Write): void {
    const before = this.writes.get(key);
    this.#undo.push(() => (before ? this.writes.set(key, before) : this.writes.delete(key)));
    this.writes.set(key, write);
  }
}

function setField(fields: Record<string, unknown>, name: string, value: unknown): void {
  if (value === undefined) delete fields[name];
  else fields[name] = value;
}
