// What commands see of their keys, and what they change.
//
// A command is a function of what its keys have: it reads and changes a draft, and waits for
// nothing. So any number of commands, and a whole script, can become one atomic change
// (updates.ts). The values are plain data, because scripts run in another thread.
import { checkKey } from "../../../shared/client/options.ts";
import type { Word, Words } from "../arguments.ts";
import { keyIn } from "./databases.ts";
import { oldForm } from "./legacy-encodings.ts";
import { RedisError, type Reply } from "../resp.ts";
import { type Expiry, type Item, type Type, typeOf, type Types, type Value } from "./values.ts";

/**
 * The keys in a request: the positions of the first, the last (-1 for the last word), and the step.
 * Or a function that finds them in the arguments, also in wrong ones.
 */
export type Keys = readonly [first: number, last: number, step: number] | ((words: Words) => Words);
export const FIRST = [1, 1, 1] as const;
export const FIRST_TWO = [1, 2, 1] as const;
export const ALL = [1, -1, 1] as const;
export const EVERY_SECOND = [1, -1, 2] as const;

export function keysIn(words: Words, keys: Keys = FIRST): Words {
  if (typeof keys === "function") return keys(words);
  const [first, last, step] = keys;
  if (first === 0) return [];
  const end = last < 0 ? words.length + last : last - 1;
  return words.filter((_word, at) => at >= first - 1 && at <= end && (at - first + 1) % step === 0);
}

/** For keys after their number, such as in `SINTERCARD 2 a b`. */
export function countedKeys(at = 0) {
  return (words: Words): Words => words.slice(at + 1, at + 1 + Math.max(0, Number(words[at]) || 0));
}

/** A command that needs nothing but its keys. */
export interface DataCommand {
  /** The number of words, with the name. Negative if that is only the minimum. */
  readonly arity: number;
  /** Default: the first argument. */
  readonly keys?: Keys;
  /** Changes keys, so the read token is not enough. */
  readonly writes?: boolean;
  /** Outside of EXEC and scripts, it waits for any of its keys, or for the first one (commands/blocking.ts). */
  readonly waits?: "any" | "first";
  /** @param words The arguments. @throws RedisError. Then it has changed nothing */
  readonly run: (words: Words, draft: Draft) => Reply;
}

export type DataCommands = Readonly<Record<string, DataCommand>>;

/** Whether a command takes this number of words. */
export function hasArity(arity: number, count: number): boolean {
  return arity > 0 ? count === arity : count >= -arity;
}

/** A command needs what a key has, and nobody has read it. */
export class Unread extends Error {}

export const WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value";

/** What keys have, by their names in the cluster. Null: nothing. */
export type Items = Map<string, Item | null>;

export class Draft {
  /** The number of the selected database. */
  database: number;
  /** Of the keys that were read or changed. */
  readonly items: Items;
  /** The keys on whose old items the changes may depend. */
  readonly read = new Set<string>();
  readonly #changed = new Set<string>();

  constructor(items: Items, database: number) {
    this.items = items;
    this.database = database;
  }

  /** @throws Unread. Commands read before they change anything, so they can run again then */
  get(word: Word): Item | undefined {
    const key = this.#keyOf(word);
    const item = this.items.get(key);
    if (item === undefined) throw new Unread(`${key} was not read`);
    if (!this.#changed.has(key)) this.read.add(key);
    return item ?? undefined;
  }

  /**
   * The value of a key. A command may change it and `replace` it, so replies need a copy. Undefined if
   * the key is absent.
   * @param names The fields that the command asks for, if it names them.
   * @throws RedisError if the value has another type
   */
  value<Name extends Type>(word: Word, type: Name, names: Words = []): Types[Name] | undefined {
    const item = this.get(word);
    if (item === undefined) return undefined;
    const value = oldForm(item, type, names) ?? item.value;
    if (typeOf(value) !== type) throw new RedisError(WRONG_TYPE);
    return value as Types[Name];
  }

  /**
   * @param item Undefined to delete the key. An empty collection and a time in the past do that,
   *   too
   */
  put(word: Word, item: Item | undefined): void {
    const key = this.#keyOf(word);
    const isGone = item === undefined || isEmpty(item.value) || leftMs(item) <= 0;
    this.items.set(key, isGone ? null : item);
    this.#changed.add(key);
  }

  /** Replaces the value, and keeps the expiry. */
  replace(word: Word, value: Value): void {
    this.put(word, { ...this.get(word), value });
  }

  #keyOf(word: Word): string {
    const key = keyIn(this.database, word);
    checkKey(key);
    return key;
  }

  /** Adds what commands have done to a copy of this draft. */
  add({ changes, read }: { readonly changes: Items; readonly read: Iterable<string> }): void {
    for (const key of read) if (!this.#changed.has(key)) this.read.add(key);
    for (const [key, item] of changes) {
      this.items.set(key, item);
      this.#changed.add(key);
    }
  }

  changes(): Items {
    return new Map(Array.from(this.#changed, (key) => [key, this.items.get(key) ?? null]));
  }
}

/** Infinity if it never expires. */
export function leftMs({ ttlMs, expiresAt }: Expiry): number {
  return ttlMs ?? (expiresAt === undefined ? Infinity : Number(expiresAt) - Date.now());
}

function isEmpty(value: Value): boolean {
  return typeof value !== "string" && (Array.isArray(value) ? value.length : value.size) === 0;
}
