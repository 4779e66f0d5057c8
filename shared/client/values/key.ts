// Builds a key from parts, as a tagged template, and reads the parts back.
//
// key-parts.ts encodes each part without separators. This file makes sure that a separator follows
// it, so that a key splits into its parts in only one way. That rule does not depend on the values:
// a template that works once works with every input.

import { types } from "node:util";
import { badRequest, KvError } from "../../errors.ts";
import { KEY_BYTES_MAX } from "../../limits.ts";
import {
  decodeDate,
  decodeInteger,
  decodeNumber,
  decodeText,
  encodeDate,
  encodeInteger,
  encodeNumber,
  encodeText,
  partAt,
} from "./key-parts.ts";

/** What a `key` template accepts. */
export type KeyPart = string | number | bigint | Date;

type PartType = StringConstructor | NumberConstructor | BigIntConstructor | DateConstructor;
type PartOf<Type> = Type extends DateConstructor ? Date : Type extends (value: never) => infer Part ? Part : never;

const INTEGER_END = 10n ** BigInt(KEY_BYTES_MAX);

/**
 * Builds a key, a prefix or a bound of a scan. Text is escaped, so it cannot reach another
 * partition or prefix. Numbers, bigints and dates sort by value.
 *
 * Each part must be followed by a separator, such as `:`, `~`, `/` or a space, or end the template.
 * `key.parse` reads the parts back, with `String`, `Number`, `BigInt` or `Date` for each. It throws
 * BAD_REQUEST if its template cannot have built the key.
 *
 * Letters, digits and `- . _ @ + % =` are no separators, because a part may contain them. An
 * encoded date begins like ISO 8601, so `from: "2026-05"` works as a bound.
 * @throws KvError BAD_REQUEST, TOO_LARGE
 * @example
 * const user = "ann";
 * await kv.putJson(key`orders:${user}~${new Date()}`, { item: "tea" });
 * for await (const found of kv.scan({ prefix: key`orders:${user}~` })) {
 *   const [name, date] = key.parse`orders:${String}~${Date}`(found);
 * }
 */
export function key(literals: TemplateStringsArray, ...parts: readonly KeyPart[]): string {
  checkTemplate(literals, parts.length);
  let built = literals[0] ?? "";
  for (const [index, part] of parts.entries()) built += encode(part, literals, index) + literals[index + 1];
  if (Buffer.byteLength(built) > KEY_BYTES_MAX) throw tooLarge(literals);
  return built;
}

/**
 * Returns a function that reads the parts of a key back. The template is the one that built the
 * key, with `String`, `Number`, `BigInt` or `Date` for each part.
 * @throws KvError BAD_REQUEST if the template cannot have built the key
 * @example
 * const [user, id] = key.parse`orders:${String}~${Number}`(key`orders:ann~${17}`);
 */
key.parse = function parse<Types extends readonly PartType[]>(
  literals: TemplateStringsArray,
  ...partTypes: Types
): (key: string) => { -readonly [Index in keyof Types]: PartOf<Types[Index]> } {
  checkTemplate(literals, partTypes.length);
  const decoders = partTypes.map((type, index) => decoderOf(type, literals, index));
  return (text) => {
    if (typeof text !== "string") throw badRequest(`key.parse reads a key, not ${describe(text)}: pass entry.key`);
    if (text.length > KEY_BYTES_MAX) throw tooLarge(literals);
    const parts = partsOf(text, literals, decoders);
    if (parts !== undefined) return parts as { -readonly [Index in keyof Types]: PartOf<Types[Index]> };
    const template = String.raw(literals, ...partTypes.map(({ name }) => `\${${name}}`));
    throw new KvError("BAD_REQUEST", `the key ${JSON.stringify(text)} does not match \`${template}\``, { key: text });
  };
};

type Decoder = (part: string) => KeyPart | undefined;

function partsOf(text: string, literals: readonly string[], decoders: readonly Decoder[]): KeyPart[] | undefined {
  const parts: KeyPart[] = [];
  let at = 0;
  for (const [index, decode] of decoders.entries()) {
    const literal = literals[index] ?? "";
    if (!text.startsWith(literal, at)) return undefined;
    const encoded = partAt(text, at + literal.length);
    const part = decode(encoded);
    if (part === undefined) return undefined;
    parts.push(part);
    at += literal.length + encoded.length;
  }
  return text.slice(at) === literals.at(-1) ? parts : undefined;
}

function checkTemplate(literals: TemplateStringsArray, partCount: number): void {
  // In key(`user:${name}`), the text is already joined, unescaped.
  if (!Array.isArray((literals as Partial<TemplateStringsArray> | undefined)?.raw) || literals.length !== partCount + 1)
    throw badRequest("key is a template tag: write key`user:${name}`, without parentheses");
  for (const [index, literal] of literals.entries()) {
    if (typeof literal !== "string") throw badRequest(`${shown(literals)} has an invalid escape sequence`);
    const isSeparated = literal === "" ? index === partCount : partAt(literal, 0) === "";
    if (index > 0 && !isSeparated)
      throw badRequest(`${nameOf(literals, index - 1)} has no clear end: follow it with a separator, such as : or /`);
  }
}

function encode(part: unknown, literals: TemplateStringsArray, index: number): string {
  if (typeof part === "string") {
    if (part.length > KEY_BYTES_MAX) throw tooLarge(literals);
    if (!/\p{Surrogate}/u.test(part)) return encodeText(part);
    throw badRequest(`${nameOf(literals, index)} has an unpaired surrogate, so it is not valid text`);
  }
  if (typeof part === "bigint") {
    if (part >= INTEGER_END || -part >= INTEGER_END) throw tooLarge(literals);
    return encodeInteger(part);
  }
  if (typeof part === "number" && Number.isFinite(part)) return encodeNumber(part);
  // Not `instanceof`: Jest and fake timers have other Date classes.
  if (types.isDate(part) && !Number.isNaN(part.getTime())) {
    if (part.toISOString().endsWith("Z")) return encodeDate(part);
    // A subclass, such as TZDate of date-fns. Converting it would hide what is stored under its text.
    throw badRequest(`${nameOf(literals, index)} has a time zone, so it would not sort: pass new Date(+date)`);
  }
  throw badRequest(
    `${nameOf(literals, index)} is ${describe(part)}: pass text, a finite number, a bigint or a valid Date`,
  );
}

function decoderOf(type: unknown, literals: TemplateStringsArray, index: number): Decoder {
  if (type === String) return decodeText;
  if (type === Number) return decodeNumber;
  if (type === BigInt) return decodeInteger;
  if (type === Date) return decodeDate;
  throw badRequest(`key.parse needs String, Number, BigInt or Date as ${nameOf(literals, index)}`);
}

function describe(value: unknown): string {
  if (value === undefined || value === null || typeof value === "number") return String(value);
  if (types.isDate(value) && Number.isNaN(value.getTime())) return "an invalid Date";
  return typeof value === "object" ? "an object" : `a ${typeof value}`;
}

/** Without its parts, which may be secret. */
function shown(literals: TemplateStringsArray): string {
  return `key\`${literals.raw.join("${…}")}\``;
}

function nameOf(literals: TemplateStringsArray, index: number): string {
  return `part ${index + 1} of ${shown(literals)}`;
}

function tooLarge(literals: TemplateStringsArray): KvError {
  return new KvError("TOO_LARGE", `${shown(literals)} has more than ${KEY_BYTES_MAX} bytes, the limit for a key`);
}
