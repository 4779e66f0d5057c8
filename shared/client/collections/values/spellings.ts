// An index has the schema's output, but callers pass what they would write: "5" from a URL, or an
// address in capitals. So after a miss, a query tries the usual other spellings of its values.
//
// A spelling only counts if the schema confirms it on the record that it finds. The value is never
// taken from another record: with a derived field or a fallback, that would find the wrong one.
import { type Fields, fieldsIn, isObject } from "../../../json.ts";
import type { StandardSchema } from "../../schema.ts";
import { warnWithCode } from "../../warnings.ts";
import { storedDateOf } from "./dates.ts";
import type { Declaration } from "../declaration.ts";
import { encodeValue, type IndexedField } from "../format.ts";
import type { Write } from "./losses.ts";
import { outputWith } from "./probes.ts";

/** Each is a read. Enough for all spellings of two fields, and for the likeliest of five. */
const COMBINATIONS_MAX = 64;
/** A smaller number is hardly a time in ms. */
const TIME_MS_MIN = 1e9;
/** `Date` also parses text such as "room 5". */
const DATE_LIKE = /^(\d{4}[-/]\d\d?\b|\d\d?\/\d\d?\/\d{4}|[A-Z][a-z]{2,8},? [\w ,]{1,9} \d{4})/;

export function numberIn(text: string): number | undefined {
  return text.trim() !== "" && Number.isFinite(Number(text)) ? Number(text) : undefined;
}

export function booleanIn(value: unknown): boolean | undefined {
  if (/^(true|on|yes|1)$/i.test(String(value))) return true;
  return /^(false|off|no|0)$/i.test(String(value)) ? false : undefined;
}

/** The value itself, and then what a schema may make of it, the likeliest first. */
function spellingsOf(value: unknown): unknown[] {
  const all = [value];
  if (typeof value === "boolean") all.push(String(value));
  if (typeof value === "number")
    all.push(Math.abs(value) < TIME_MS_MIN ? undefined : storedDateOf(value), String(value), booleanIn(value));
  if (typeof value === "string") {
    const trimmed = value.trim();
    all.push(numberIn(value), booleanIn(trimmed), DATE_LIKE.test(trimmed) ? storedDateOf(trimmed) : undefined);
    all.push(trimmed.toLowerCase(), trimmed, trimmed.toUpperCase(), value.toLowerCase(), value.toUpperCase());
    all.push(trimmed.normalize());
  }
  return [...new Set(all)].filter((spelling) => spelling !== undefined);
}

/** The combinations of the values' spellings, the likeliest first. The values are not among them. */
export function otherSpellings(by: readonly IndexedField[], values: Fields): Fields[] {
  let combinations = [{ values, rarity: 0 }];
  for (const { field } of by) {
    const spellings = spellingsOf(values[field]);
    combinations = combinations
      .flatMap((start) =>
        spellings.map((spelling, rank) => ({
          values: { ...start.values, [field]: spelling },
          rarity: start.rarity + Number(rank > 1),
        })),
      )
      .sort((one, other) => one.rarity - other.rarity)
      .slice(0, COMBINATIONS_MAX);
  }
  return combinations.slice(1).map((combination) => combination.values);
}

/** What a record would hold after a write of the value. In an array, it replaces one element. */
function storedFor(
  schema: StandardSchema,
  text: string,
  field: IndexedField,
  replaced: unknown,
  value: unknown,
): unknown[] {
  const held = fieldsIn(text)[field.field];
  const written = Array.isArray(held) ? held.map((one: unknown) => (has([one], replaced, field) ? value : one)) : value;
  return [outputWith(schema, text, { [field.field]: written })?.[field.field]].flat();
}

function has(values: readonly unknown[], wanted: unknown, field: IndexedField): boolean {
  return values.some((value) => encodeValue(value, field) === encodeValue(wanted, field));
}

/** Whether the schema maps the given value to the one in this record, and an unrelated value not. */
export function converts(
  schema: StandardSchema,
  text: string,
  field: IndexedField,
  given: unknown,
  stored: unknown,
): boolean {
  const leadsThere = (value: unknown): boolean => has(storedFor(schema, text, field, stored, value), stored, field);
  return leadsThere(given) && !leadsThere(typeof stored === "boolean" ? !stored : unrelatedTo(given));
}

/** It keeps the form of the value, so that the schema does not refuse it for that. */
function unrelatedTo(value: unknown): unknown {
  if (typeof value === "number") return value + 1;
  const text = String(value);
  const changed = text.replace(/\d/.test(text) ? /\d/ : /[a-z]/i, (character) =>
    String.fromCharCode(character.charCodeAt(0) + ("0aA".includes(character) ? 1 : -1)),
  );
  return changed === text ? `x${text}` : changed;
}

/** Whether a record that has the spelt values is one that the given values mean. */
export function isMeant(
  schema: StandardSchema,
  by: readonly IndexedField[],
  text: string,
  given: Fields,
  spelt: Fields,
): boolean {
  return by.every((field) => {
    const [value, stored] = [given[field.field], spelt[field.field]];
    if (has([value], stored, field) || converts(schema, text, field, value, stored)) return true;
    // No error, which would tell the sender of a request that the record exists.
    const isOtherType =
      typeof value !== typeof stored && !has(storedFor(schema, text, field, stored, value), value, field);
    if (isOtherType) warnOfMiss(field);
    return false;
  });
}

function warnOfMiss({ field }: IndexedField): void {
  const advice = "convert it to the form that the records have";
  warnWithCode("HOLDFAST_UNCONVERTED_QUERY", `a query cannot match, because of its value for ${field}: ${advice}`);
}

/** Learns from writes where a schema goes beyond the usual spellings, such as to make a slug. */
export class UnusualFields {
  readonly #declaration: Declaration;
  /** The JSON of one such record, by field. */
  readonly #samples = new Map<string, string>();

  constructor(declaration: Declaration) {
    this.#declaration = declaration;
  }

  learn({ given, after }: Write): void {
    for (const { by } of this.#declaration.indexes)
      for (const { field } of by) {
        const value = given[field];
        if (value === undefined || value === after.record[field] || this.#samples.has(field)) continue;
        const stored: unknown[] = [fieldsIn(after.text)[field]].flat();
        const isUsual = (one: unknown): boolean => isObject(one) || spellingsOf(one).some((it) => stored.includes(it));
        if (![value].flat().every(isUsual)) this.#samples.set(field, after.text);
      }
  }

  /** Warns if a write of the values could store what the query has not tried. */
  explainMiss(by: readonly IndexedField[], values: Fields): void {
    const { schema } = this.#declaration;
    if (
      by.length > 2 &&
      by.reduce((count, { field }) => count * spellingsOf(values[field]).length, 1) > COMBINATIONS_MAX
    ) {
      const text = "a query has missed, and its values have too many spellings to try";
      warnWithCode("HOLDFAST_MANY_SPELLINGS", `${text}: pass them in the form that the records have`);
    }
    for (const field of by) {
      const [text, value] = [this.#samples.get(field.field), values[field.field]];
      if (text === undefined || value === null) continue;
      const [replaced] = [fieldsIn(text)[field.field]].flat();
      const stored = storedFor(schema, text, field, replaced, value);
      if (stored[0] === undefined || spellingsOf(value).some((tried) => has(stored, tried, field))) continue;
      // A derived field or a fallback gives the same for any value.
      if (String(stored) !== String(storedFor(schema, text, field, replaced, unrelatedTo(value)))) warnOfMiss(field);
    }
  }
}
