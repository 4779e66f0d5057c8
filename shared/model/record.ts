// The basic data types: stored records and their values, versions, ids, and the order of keys.
//
// A record is what a storage node keeps for a key: a value or a tombstone, its version, and the id
// of the operation that wrote it.

/** A value in a message: text as a string, other bytes as base64. */
export type WireValue = string | { readonly base64: string };

/**
 * A large value as raw bytes, on its way to or from a storage node's disk. It also works as an
 * ordinary WireValue.
 */
export class RawValue {
  readonly bytes: Uint8Array;
  /** Whether it was stored as text. */
  readonly isText: boolean;

  constructor(bytes: Uint8Array, isText: boolean) {
    this.bytes = bytes;
    this.isText = isText;
  }

  get base64(): string {
    return btoa(Array.from(this.bytes, (byte) => String.fromCharCode(byte)).join(""));
  }

  toJSON(): WireValue {
    return this.isText ? new TextDecoder("utf-8", { ignoreBOM: true }).decode(this.bytes) : { base64: this.base64 };
  }
}

/**
 * A large value as the base64 chunks in which a client sent it. The leader forwards the chunks to
 * the nodes, and decodes the value lazily.
 *
 * It is attached beside the value as `encoded`, a field that JSON omits.
 */
export class Encoded {
  readonly pieces: readonly Uint8Array[];
  readonly isText: boolean;
  /** Length of the value. */
  readonly valueBytes: number;
  readonly #decode: () => WireValue;
  #value: WireValue | undefined;

  constructor(fields: { pieces: readonly Uint8Array[]; isText: boolean; valueBytes: number; decode: () => WireValue }) {
    this.pieces = fields.pieces;
    this.isText = fields.isText;
    this.valueBytes = fields.valueBytes;
    this.#decode = fields.decode;
  }

  /**
   * Gives an object the fields `value` and `encoded`. Copies of the object have only the value, so
   * a copy with another value is safe.
   */
  addTo<Fields extends object>(fields: Fields): Fields & { readonly value: WireValue; readonly encoded: Encoded } {
    const value = { enumerable: true, configurable: true, get: () => (this.#value ??= this.#decode()) };
    return Object.defineProperties(fields, { value, encoded: { value: this } }) as Fields & {
      readonly value: WireValue;
      readonly encoded: Encoded;
    };
  }
}

/** What is stored for a key. A null value is a tombstone. */
export interface StoredRecord {
  readonly version: Version;
  /** The version of the client's write. Repairs change the version, but not the origin. */
  readonly origin: Version;
  readonly value: WireValue | null;
  /** The id of the client's operation (C8). Empty if there was none. */
  readonly operation: string;
  /** When the value expires, in ms of the cluster's time (E1, E2). 0: never. */
  readonly expiresAt: number;
}

/** Messages leave the origin out if it equals the version. */
export function originOf({ version, origin }: { readonly version: Version; readonly origin?: Version }): Version {
  return origin ?? version;
}

/** A cheap estimate of a value's size in a line or in the log. Never much too low. */
export function valueWeight(value: WireValue | null): number {
  if (value === null) return 0;
  if (typeof value === "string") return value.length;
  return value instanceof RawValue ? value.bytes.length : value.base64.length;
}

/** The same for an operation that has a value. */
export function weightOf(op: { readonly value: WireValue | null; readonly encoded?: Encoded | undefined }): number {
  return op.encoded === undefined ? valueWeight(op.value) : op.encoded.valueBytes;
}

const encoder = new TextEncoder();

export function valueBytes(value: WireValue): number {
  if (typeof value !== "string") {
    const { base64 } = value;
    const padding = base64.endsWith("==") ? 2 : base64.endsWith("=") ? 1 : 0;
    return (base64.length / 4) * 3 - padding;
  }
  return utf8Bytes(value);
}

const NOT_ASCII = /[\u0080-\uffff]/;

/** Encoding allocates a buffer, which takes longer than a search through a short text. */
export function utf8Bytes(text: string): number {
  return NOT_ASCII.test(text) ? encoder.encode(text).length : text.length;
}

/** Finds the padding, or the first invalid character. Without repetition, it cannot overflow. */
const NOT_BASE64 = /[^A-Za-z0-9+/]/;
const DECODED_CHARS_MIN = 4_096;

/**
 * Validates an untrusted value: a string, or `{base64}` in the standard alphabet with padding.
 * Extra fields beside `base64` are refused, because the value is forwarded unchanged.
 */
export function isWireValue(value: unknown): value is WireValue {
  if (typeof value === "string") return true;
  if (typeof value !== "object" || value === null) return false;
  if (value instanceof RawValue) return true;
  const { base64 } = value as { base64?: unknown };
  return typeof base64 === "string" && Object.keys(value).length === 1 && isBase64(base64);
}

export function isBase64(text: string): boolean {
  if (text.length % 4 !== 0) return false;
  if (text.length >= DECODED_CHARS_MIN) return isDecodable(text);
  const end = text.search(NOT_BASE64);
  return end === -1 || ["=", "=="].includes(text.slice(end));
}

/** For long texts, decoding is four times as fast as a search for invalid characters. */
function isDecodable(text: string): boolean {
  const padding = text.endsWith("==") ? 2 : text.endsWith("=") ? 1 : 0;
  try {
    return atob(text).length === (text.length / 4) * 3 - padding; // `atob` skips white space
  } catch {
    return false; // not base64
  }
}

// Versions, ballots and stamps are pairs: an epoch and a number. Each is made by the leader of its
// epoch, so no two leaders make the same one. Clients see `3.1042`.

/** Versions order a key's values, ballots the cluster states, and stamps a slot's placements. */
export type Pair = readonly [epoch: number, n: number];
export type Version = Pair;
export type Ballot = Pair;
export type Stamp = Pair;

/** Lower than all others: nothing was ever written. */
export const ZERO: Pair = [0, 0];

/** Negative if a is lower than b, 0 if they are equal, positive if a is higher. */
export function compare(a: Pair, b: Pair): number {
  return a[0] === b[0] ? a[1] - b[1] : a[0] - b[0];
}

export function equal(a: Pair, b: Pair): boolean {
  return a[0] === b[0] && a[1] === b[1];
}

export function highest(a: Pair, b: Pair): Pair {
  return compare(a, b) >= 0 ? a : b;
}

export function isZero(pair: Pair): boolean {
  return pair[0] === 0 && pair[1] === 0;
}

/** As clients see it: `3.1042`. */
export function format(pair: Pair): string {
  return `${pair[0]}.${pair[1]}`;
}

/** Undefined if the text is not a pair. */
export function parsePair(text: string): Pair | undefined {
  const match = /^(0|[1-9]\d{0,9})\.(0|[1-9]\d{0,14})$/.exec(text);
  return match ? [Number(match[1]), Number(match[2])] : undefined;
}

// Ids are branded types, so that a node id cannot be passed as a cluster id.

declare const brand: unique symbol;
type Branded<Name extends string> = string & { readonly [brand]: Name };

/** A UUID from the first `addnode`. */
export type ClusterId = Branded<"ClusterId">;
/** The name of a storage node: 1 to 64 letters, digits, `.`, `_` or `-`. */
export type NodeId = Branded<"NodeId">;
/** The UUID of a node's data directory. If the directory is emptied, it gets a new one. */
export type Incarnation = Branded<"Incarnation">;
/** The UUID of a running coordinator. A restart gets a new one (C1). */
export type OwnerId = Branded<"OwnerId">;

const NODE_ID = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

export function isNodeId(text: unknown): text is NodeId {
  return typeof text === "string" && NODE_ID.test(text);
}

/** Zones have the same form. It fits the values of Kubernetes labels. */
export const isZone: (text: unknown) => text is string = isNodeId;

// Keys are sorted by their UTF-8 bytes, as the table on disk sorts them. JavaScript compares UTF-16
// instead, which differs for some characters.

/** Negative if a comes before b, 0 if they are equal, positive if a comes after b. */
export function compareKeys(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (let index = 0; index < length; index++) {
    const left = a.charCodeAt(index);
    const right = b.charCodeAt(index);
    if (left !== right) return rank(left) - rank(right);
  }
  return a.length - b.length;
}

/** The smallest key greater than this one. */
export function nextKey(key: string): string {
  return `${key}\0`;
}

/** The exclusive upper bound of all keys with a prefix. Undefined if there is none. */
export function endOfPrefix(prefix: string): string | undefined {
  const unit = prefix.charCodeAt(prefix.length - 1);
  if (unit < SURROGATE_FIRST - 1) return prefix.slice(0, -1) + String.fromCharCode(unit + 1);
  const points = Array.from(prefix, (character) => character.codePointAt(0) as number);
  while (points.at(-1) === LAST_CODE_POINT) points.pop();
  const last = points.pop();
  if (last === undefined) return undefined;
  return String.fromCodePoint(...points, last === SURROGATE_FIRST - 1 ? SURROGATE_LAST + 1 : last + 1);
}

const LAST_CODE_POINT = 0x10ffff;
const SURROGATE_FIRST = 0xd800;
const SURROGATE_LAST = 0xdfff;

/** Makes surrogates sort after all other UTF-16 units. */
function rank(codeUnit: number): number {
  if (codeUnit < 0xd8_00) return codeUnit;
  return codeUnit < 0xe0_00 ? codeUnit + 0x20_00 : codeUnit - 0x8_00;
}

// Fast JSON escaping, for code that builds lines field by field. Nearly all keys and values need
// none.

/**
 * All but the characters that JSON never escapes. For surrogates, JSON.stringify checks whether
 * they are paired.
 */
const ESCAPED = /[^ !#-[\]-\ud7ff\ue000-\uffff]/;

/** The text as JSON, without the quotes. */
export function jsonEscaped(text: string): string {
  return ESCAPED.test(text) ? JSON.stringify(text).slice(1, -1) : text;
}
