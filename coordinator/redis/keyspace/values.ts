// Encodes Redis values (strings and collections) as values of the cluster.
//
// A collection is stored as one text: U+0001, its type, and JSON. So REST, `export` and the console
// can show it.
//
//   hash {"name":"Alice"}   set ["a","b"]   zset {"alice":12.5,"bob":"inf"}   list ["a","b"]
//
// Members can be any bytes. If they are not UTF-8, each byte above 127 becomes a lone surrogate
// (U+DC80 to U+DCFF), like Python's surrogateescape. No valid text has one, and JSON preserves it.
import { COLLECTION_TAG, parseCollection } from "../../../shared/model/collection-text.ts";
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

/** Without either field, the key never expires. */
export interface Expiry {
  /** The remaining time, by the cluster's clock. */
  readonly ttlMs?: number | undefined;
  /** Takes precedence on a write. `ttlMs` is then only the remaining time. */
  readonly expiresAt?: Date | undefined;
}

export interface Item extends Expiry {
  readonly value: Value;
}

/** Collections are never empty, so the first member distinguishes a sorted set from a hash. */
export function typeOf(value: Value): Type {
  if (typeof value === "string") return "string";
  if (Array.isArray(value)) return "list";
  if (value instanceof Set) return "set";
  const [first] = value.values();
  return typeof first === "number" ? "zset" : "hash";
}

/** Commands change collections in place. Their members are immutable. */
export function copyOf(value: Value): Value {
  if (typeof value === "string") return value;
  if (Array.isArray(value)) return [...value];
  return value instanceof Set ? new Set(value) : (new Map<string, unknown>(value) as Value);
}

/** Strings are stored as text if possible, because text is smaller than Base64 in messages. */
export type Stored = string | Uint8Array;

export function encodeValue(value: Value): Stored {
  // A client's own text that looks like a collection must stay a string.
  if (typeof value === "string")
    return (value.startsWith(COLLECTION_TAG) ? undefined : textOf(value)) ?? Buffer.from(value, "latin1");
  const json = value instanceof Map ? objectJson(value) : JSON.stringify(Array.from(value, escapeMember));
  return `${COLLECTION_TAG}${typeOf(value)} ${json}`;
}

/** Building an object for `JSON.stringify` would take most of the time of a write. */
function objectJson(members: ReadonlyMap<string, string | number>): string {
  const pairs: string[] = [];
  members.forEach((each, name) => pairs.push(`${jsonOf(name)}:${jsonOf(each)}`));
  return `{${pairs.join()}}`;
}

/** Anything but printable ASCII without quotes and backslashes. */
const NEEDS_ESCAPES = /[^ !#-[\]-~]/;

function jsonOf(each: string | number): string {
  if (typeof each === "number") return Number.isFinite(each) ? String(each) : `"${doubleText(each)}"`;
  return NEEDS_ESCAPES.test(each) ? JSON.stringify(escapeMember(each)) : `"${each}"`;
}

export function decodeValue(stored: Stored): Value {
  const collection = typeof stored === "string" ? parseCollection(stored) : undefined;
  if (collection === undefined) return binaryOf(stored);
  switch (collection.type) {
    case "list":
      return collection.members.map(unescapeMember);
    case "set":
      return new Set(collection.members.map(unescapeMember));
    case "hash":
      return new Map(collection.members.map(([field, each]) => [unescapeMember(field), unescapeMember(each)]));
    case "zset":
      return new Map(collection.members.map(([member, score]) => [unescapeMember(member), score]));
  }
}

const NOT_ASCII = /[\u0080-\u00ff]/g;
const LONE_SURROGATE = /\p{Surrogate}/u;
const ESCAPED_BYTES = /[\udc80-\udcff]/g;
/** Added to a byte to get its surrogate. */
const SURROGATE_BASE = 0xdc00;

function escapeMember(each: string): string {
  return textOf(each) ?? each.replace(NOT_ASCII, (char) => String.fromCharCode(SURROGATE_BASE + char.charCodeAt(0)));
}

function unescapeMember(text: string): string {
  if (!LONE_SURROGATE.test(text)) return binaryOf(text);
  return text.replace(ESCAPED_BYTES, (char) => String.fromCharCode(char.charCodeAt(0) - SURROGATE_BASE));
}
