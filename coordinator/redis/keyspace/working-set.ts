// The working set of a transaction: the keys that it has loaded, its read set and its write set.
//
// Commands are synchronous functions on a working set, and do no I/O. So any number of commands, or
// a whole script, can commit atomically (optimistic.ts). The values are plain data, because scripts
// run in another thread.
import { checkKey } from "../../../shared/client/values/options.ts";
import { KvError } from "../../../shared/errors.ts";
import type { Arg } from "../arguments.ts";
import { keyIn } from "./databases.ts";
import { Outbox } from "../pubsub/outbox.ts";
import { RedisError, replyBytes } from "../resp.ts";
import { type Expiry, type Item, type Type, typeOf, type Types, type Value } from "./values.ts";

/** Nearly every command meets it once. A stack trace for each would be a tenth of the port's work. */
export const KEY_NOT_LOADED = new Error("a command has read a key that is not in its working set");

export const WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value";

/** A few bytes of COPY make megabytes, long before the commit refuses them. */
const DERIVED_BYTES_MAX = 64 * 1024 * 1024;

/** By key of the cluster. Null if the key is absent. */
export type Items = Map<string, Item | null>;

export class WorkingSet {
  /** The number of the selected database. */
  database: number;
  readonly items: Items;
  /** The read set, which the commit validates. Reads of own writes are not in it. */
  readonly read = new Set<string>();
  readonly outbox = new Outbox();
  readonly #changed = new Set<string>();
  /** The sizes of the derived values, by key: those that are neither loaded nor arguments. */
  readonly #derived = new Map<string, number>();
  #derivedBytes = 0;

  constructor(items: Items, database: number) {
    this.items = items;
    this.database = database;
  }

  /** @throws KEY_NOT_LOADED. Commands read before they write, so they can safely run again */
  get(arg: Arg): Item | undefined {
    const key = this.keyOf(arg);
    const item = this.items.get(key);
    if (item === undefined) throw KEY_NOT_LOADED;
    if (!this.#changed.has(key)) this.read.add(key);
    return item ?? undefined;
  }

  /**
   * Returns the value itself, or undefined if the key is absent. A later command may mutate it, so
   * a reply needs a copy.
   * @throws RedisError if the value has another type
   */
  value<Name extends Type>(arg: Arg, type: Name): Types[Name] | undefined {
    const item = this.get(arg);
    if (item === undefined) return undefined;
    if (typeOf(item.value) !== type) throw new RedisError(WRONG_TYPE);
    return item.value as Types[Name];
  }

  /** @param item Undefined, an empty collection or an expiry in the past deletes the key. */
  put(arg: Arg, item: Item | undefined): void {
    const key = this.keyOf(arg);
    const isGone = item === undefined || isEmpty(item.value) || remainingMs(item) <= 0;
    this.items.set(key, isGone ? null : item);
    this.#changed.add(key);
    if (isGone) this.#setDerived(key, 0);
    // A string may have replaced the value. Measuring a collection would read all its members.
    else if (typeof item.value === "string" && this.#derived.has(key)) this.#setDerived(key, replyBytes(item.value));
  }

  /** The same for a value that can be far larger than the arguments of its command. */
  putDerived(arg: Arg, item: Item): void {
    this.#setDerived(this.keyOf(arg), replyBytes(item.value));
    this.put(arg, item);
  }

  /** Moves a key's item to another key. */
  move(from: Arg, to: Arg): void {
    this.#setDerived(this.keyOf(to), this.#derived.get(this.keyOf(from)) ?? 0);
    this.put(to, this.get(from));
    this.put(from, undefined);
  }

  /**
   * Call it after each command.
   * @returns the size of the derived values
   * @throws KvError TOO_LARGE. The working set must be discarded then
   */
  checkDerived(): number {
    if (this.#derivedBytes <= DERIVED_BYTES_MAX) return this.#derivedBytes;
    throw new KvError("TOO_LARGE", "the values that it writes exceed a transaction; nothing was done", {
      exceedsTransaction: true,
    });
  }

  #setDerived(key: string, bytes: number): void {
    this.#derivedBytes += bytes - (this.#derived.get(key) ?? 0);
    if (bytes === 0) this.#derived.delete(key);
    else this.#derived.set(key, bytes);
  }

  /** Replaces the value, and keeps the expiry. */
  replace(arg: Arg, value: Value): void {
    this.put(arg, { ...this.get(arg), value });
  }

  /** The cluster's key for an argument. @throws RedisError, KvError if there can be no such key */
  keyOf(arg: Arg): string {
    const key = keyIn(this.database, arg);
    checkKey(key);
    return key;
  }

  /** Merges the reads and writes that were made on a copy of this working set. */
  add({ changes, read }: { readonly changes: Items; readonly read: Iterable<string> }): void {
    for (const key of read) if (!this.#changed.has(key)) this.read.add(key);
    for (const [key, item] of changes) {
      this.items.set(key, item);
      this.#changed.add(key);
      this.#setDerived(key, item === null ? 0 : replyBytes(item.value));
    }
  }

  get changedKeys(): ReadonlySet<string> {
    return this.#changed;
  }

  changes(): Items {
    return new Map(Array.from(this.#changed, (key) => [key, this.items.get(key) ?? null]));
  }
}

/** Infinity if it never expires. */
export function remainingMs({ ttlMs, expiresAt }: Expiry): number {
  return ttlMs ?? (expiresAt === undefined ? Infinity : Number(expiresAt) - Date.now());
}

function isEmpty(value: Value): boolean {
  return typeof value !== "string" && (Array.isArray(value) ? value.length : value.size) === 0;
}
