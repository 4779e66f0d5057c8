// What a key has in Redis: a string or a collection.
//
// A collection is stored as one text: U+0001, its type, and JSON. So REST, `export` and the console
// can show it.
//
//   hash {"name":"Alice"}   set ["a","b"]   zset {"alice":12.5,"bob":"inf"}   list ["a","b"]
//
// Members can be any bytes. If they are not UTF-8, each byte above 127 becomes half a surrogate
// pair (U+DC80 to U+DCFF), which no text has and JSON keeps.
import { COLLECTION_MARK, parseCollection } from "../../../shared/model/collection-text.ts";
import { binaryOf, doubleText, textOf } from "../resp.ts";

/** All strings are binary strings (resp.ts). */
export interface Types {
  readonly string: string;
  readonly hash: Map<string, string>;
  readonly set: Set<string>;
  /** Members with their scores. */
  readonly zset: Map<string, number>;
  readonly list: string[];
}
export type Type = keyof Types;
export type Value = Types[Type];

/** When a key expires. Neither: never. */
export interface Expiry {
  /** How long it still lives, by the cluster's clock. */
  readonly ttlMs?: number | undefined;
  /** Wins over `ttlMs`, which then tells how long that is. */
  readonly expiresAt?: Date | undefined;
}

/** What a key has. */
export interface Item extends Expiry {
  readonly value: Value;
}

/** No key has an empty collection, so its first member tells the type. */
export function typeOf(value: Value): Type {
  if (typeof value === "string") return "string";
  if (Array.isArray(value)) return "list";
  if (value instanceof Set) return "set";
  const [first] = value.values();
  return typeof first === "number" ? "zset" : "hash";
}

/** Strings are stored as text if possible, because text is smaller than Base64 in messages. */
export type Stored = string | Uint8Array;

export function storedOf(value: Value): Stored {
  // A client's own text that looks like a collection must stay a string.
  if (typeof value === "string")
    return (value.startsWith(COLLECTION_MARK) ? undefined : textOf(value)) ?? Buffer.from(value, "latin1");
  const content =
    value instanceof Map
      ? Object.fromEntries([...value].map(([name, each]) => [shown(name), shown(each)]))
      : Array.from(value, shown);
  return `${COLLECTION_MARK}${typeOf(value)} ${JSON.stringify(content)}`;
}

export function valueIn(stored: Stored): Value {
  const collection = typeof stored === "string" ? parseCollection(stored) : undefined;
  if (collection === undefined) return binaryOf(stored);
  switch (collection.type) {
    case "list":
      return collection.members.map(bytesIn);
    case "set":
      return new Set(collection.members.map(bytesIn));
    case "hash":
      return new Map(collection.members.map(([field, each]) => [bytesIn(field), bytesIn(each)]));
    case "zset":
      return new Map(collection.members.map(([member, score]) => [bytesIn(member), score]));
  }
}

const NOT_ASCII = /[\u0080-\u00ff]/g;
/** Half of a surrogate pair without the other one. */
const HALF_PAIR = /\p{Surrogate}/u;
const HALVES = /[\udc80-\udcff]/g;
/** From a byte to its half of a surrogate pair. */
const HALF = 0xdc00;

function shown(each: string | number): string | number {
  if (typeof each === "number") return Number.isFinite(each) ? each : doubleText(each);
  return textOf(each) ?? each.replace(NOT_ASCII, (char) => String.fromCharCode(HALF + char.charCodeAt(0)));
}

function bytesIn(text: string): string {
  if (!HALF_PAIR.test(text)) return binaryOf(text);
  return text.replace(HALVES, (char) => String.fromCharCode(char.charCodeAt(0) - HALF));
}
