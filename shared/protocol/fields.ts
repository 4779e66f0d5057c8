// Validators for the fields of a message. Errors name the field and what was expected, for people
// who type requests by hand.

import { KvError } from "../errors.ts";
import { EPOCH_MAX, KEY_BYTES_MAX, SEQ_MAX, SLOTS } from "../limits.ts";
import { isFullAddress } from "../model/address.ts";
import {
  Encoded,
  isNodeId,
  isWireValue,
  type NodeId,
  type Pair,
  utf8Bytes,
  valueBytes,
  type WireValue,
} from "../model/record.ts";
import { textOf } from "../model/value.ts";

export type Fields = Readonly<Record<string, unknown>>;

/** The fields of every successful answer to a client. */
export interface Ok {
  readonly id: number;
  readonly status: "ok";
}

/** For building a message step by step, which is faster than spreading objects. */
export type Mutable<T> = { -readonly [Name in keyof T]: T[Name] };

/** @param field Empty for an item of a list. @throws KvError BAD_REQUEST always */
export function malformed(field: string, expected: string): never {
  throw new KvError("BAD_REQUEST", `${field}: expected ${expected}`, field === "" ? { isItem: true } : {});
}

export function text(fields: Fields, name: string, charsMax = 1024): string {
  const value = fields[name];
  if (typeof value !== "string" || value.length > charsMax)
    malformed(name, `a string of at most ${charsMax} characters`);
  return value;
}

export function integer(fields: Fields, name: string, min: number, max: number): number {
  const value = fields[name];
  if (!isInteger(value, min, max)) malformed(name, `an integer ${min}–${max}`);
  return value;
}

export function isInteger(value: unknown, min: number, max: number): value is number {
  return typeof value === "number" && Number.isInteger(value) && value >= min && value <= max;
}

export function flag(fields: Fields, name: string): boolean {
  const value = fields[name];
  if (value === undefined) return false;
  if (typeof value !== "boolean") malformed(name, "true or false");
  return value;
}

export function object(value: unknown, name: string): Fields {
  if (typeof value !== "object" || value === null || Array.isArray(value)) malformed(name, "an object");
  return value as Fields;
}

/** Validates a list. The error for an invalid item has its index. */
export function list<T>(fields: Fields, name: string, lengthMax: number, read: (item: unknown) => T): T[] {
  const value = fields[name];
  if (!Array.isArray(value) || value.length > lengthMax) malformed(name, `a list of at most ${lengthMax}`);
  const items = value as unknown[];
  const found: T[] = [];
  try {
    for (const item of items) found.push(read(item));
  } catch (error) {
    throw error instanceof KvError ? positioned(error, `${name}[${found.length}]`) : error;
  }
  return found;
}

/** Prefixes an error's message with the path of the field. */
export function positioned({ code, message, details: { isItem, ...details } }: KvError, where: string): KvError {
  return new KvError(code, isItem === true ? `${where}${message}` : `${where}.${message}`, details);
}

/** @param name Empty for an item of a list. */
export function pair(value: unknown, name = ""): Pair {
  if (!Array.isArray(value) || value.length !== 2) malformed(name, "a pair [epoch, n]");
  if (!isInteger(value[0], 0, EPOCH_MAX) || !isInteger(value[1], 0, SEQ_MAX)) malformed(name, "a pair [epoch, n]");
  return value as [number, number];
}

/** @param name Empty for an item of a list. */
export function slot(value: unknown, name = ""): number {
  if (!isInteger(value, 0, SLOTS - 1)) malformed(name, `a slot 0–${SLOTS - 1}`);
  return value;
}

/** Distinct slots. */
export function slots(fields: Fields, name = "slots"): number[] {
  const found = list(fields, name, SLOTS, (item) => slot(item));
  if (new Set(found).size !== found.length) malformed(name, "slots without repetition");
  return found;
}

/**
 * A key within the limits.
 * @throws KvError BAD_REQUEST, TOO_LARGE
 */
export function key(fields: Fields, name = "key"): string {
  return keyIn(fields[name], name);
}

/** The same for a value that was already taken from its message. @param name For errors. */
export function keyIn(value: unknown, name: string): string {
  if (typeof value !== "string" || value.length === 0) malformed(name, `1–${KEY_BYTES_MAX} bytes of UTF-8`);
  // One UTF-16 unit has at most three bytes, so short keys need no counting.
  if (value.length * 3 > KEY_BYTES_MAX && utf8Bytes(value) > KEY_BYTES_MAX) {
    throw new KvError(
      "TOO_LARGE",
      `${name}: ${utf8Bytes(value)} bytes, the limit is ${KEY_BYTES_MAX}: use a shorter key`,
    );
  }
  return value;
}

/**
 * A value within the limit. Text that came as base64 is decoded in place.
 * @throws KvError BAD_REQUEST, TOO_LARGE
 */
export function value(fields: Fields, bytesMax: number, name = "value"): void {
  const { encoded } = fields;
  const isChecked = name === "value" && encoded instanceof Encoded && encoded.valueBytes <= bytesMax;
  if (isChecked) return;
  const found = fields[name];
  if (typeof found === "object" && found !== null && "text" in found && found.text === true) {
    const { text: _text, ...bytes } = found;
    const decoded = textOf(valueIn(bytes, bytesMax, name));
    (fields as Mutable<Fields>)[name] = decoded ?? malformed(name, 'UTF-8, because it has "text": true');
  } else valueIn(found, bytesMax, name);
}

/** The same for a value that was already taken from its message. @param name For errors. */
export function valueIn(found: unknown, bytesMax: number, name: string): WireValue {
  if (!isWireValue(found)) malformed(name, `a string, or {"base64": "…"} with padding`);
  const shortEnough = typeof found === "string" && found.length * 3 <= bytesMax;
  if (!shortEnough && valueBytes(found) > bytesMax) {
    throw new KvError(
      "TOO_LARGE",
      `${name}: ${valueBytes(found)} bytes, the limit is ${bytesMax}: split it, or start the cluster with a larger --max-value (at most 4 MiB)`,
    );
  }
  return found;
}

export function nodeId(fields: Fields, name: string): NodeId {
  const value = fields[name];
  if (!isNodeId(value)) malformed(name, "1–64 letters, digits, '.', '_' or '-', beginning with a letter or digit");
  return value;
}

/** `host:port`, with a port from 1 to 65535. */
export function address(fields: Fields, name: string): string {
  const value = text(fields, name, 300);
  if (!isFullAddress(value)) malformed(name, "host:port, such as 127.0.0.1:5001");
  return value;
}

const INTEGER_TEXT = /^-?\d{1,19}$/;

/** Whether it is an integer of up to 19 digits, as text. */
export function isDecimal(given: unknown): given is string {
  return typeof given === "string" && INTEGER_TEXT.test(given);
}

export function decimalIn(given: unknown, name: string): string {
  return isDecimal(given) ? given : malformed(name, 'an integer as text, such as "42"');
}
