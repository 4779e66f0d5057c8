// An index has the schema's output, but callers pass what they would write: "5" from a URL, or an
// address in capitals. So after a miss, a query tries other spellings of its values: what their
// fields make of them, or else guesses.
//
// A spelling only counts if the schema confirms it on the record that it finds. The value is never
// taken from another record: with a derived field or a fallback, that would find the wrong one.
import { type Fields, fieldsIn } from "../../../json.ts";
import type { StandardSchema } from "../../values/schema.ts";
import { warnOfCollection } from "../../warnings/warnings.ts";
import { conversionsOf } from "./conversions.ts";
import type { Declaration } from "../model/declaration.ts";
import { encodeValue, type IndexedField } from "../model/format.ts";
import { fieldSchemasOf } from "./field-schemas.ts";
import { guessesOf, unrelatedTo } from "./guesses.ts";
import { outputWith } from "./probes.ts";

/** Each is a read. Enough for all spellings of two fields, and for the likeliest of five. */
const COMBINATIONS_MAX = 64;

/** @returns undefined if the schema cannot tell */
function convertedBy(schema: StandardSchema, field: string, value: unknown): unknown[] | undefined {
  const own = fieldSchemasOf(schema)?.get(field);
  return own && value !== null ? conversionsOf(own, value) : undefined;
}

/** The value itself comes first, because a record from before a new transform has it. */
function spellingsOf(schema: StandardSchema, field: string, value: unknown): unknown[] {
  return [...new Set([value, ...(convertedBy(schema, field, value) ?? guessesOf(value))])];
}

/** The combinations of the values' spellings, the likeliest first. The values are not among them. */
export function otherSpellings(schema: StandardSchema, by: readonly IndexedField[], values: Fields): Fields[] {
  let combinations = [{ values, rarity: 0 }];
  for (const { field } of by) {
    const spellings = spellingsOf(schema, field, values[field]);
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

/** Whether the schema maps the given value to the one in this record, and not as a fallback. */
export function converts(
  schema: StandardSchema,
  text: string,
  field: IndexedField,
  given: unknown,
  stored: unknown,
): boolean {
  const leadsThere = (value: unknown): boolean => has(storedFor(schema, text, field, stored, value), stored, field);
  if (!leadsThere(given)) return false;
  if (convertedBy(schema, field.field, given)?.includes(stored)) return true;
  return !leadsThere(typeof stored === "boolean" ? !stored : unrelatedTo(given));
}

/** Whether a record that has the spelt values is one that the given values mean. */
export function isMeant(
  { name, schema }: Declaration,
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
    if (isOtherType) warnOfMiss(name, field.field);
    return false;
  });
}

/** Warns if the form of the values may be why a query has missed. */
export function explainMiss({ name, schema }: Declaration, by: readonly IndexedField[], values: Fields): void {
  let combinations = 1;
  for (const { field } of by) {
    const value = values[field];
    combinations *= spellingsOf(schema, field, value).length;
    const hasRightType = (guess: unknown): boolean =>
      typeof guess !== typeof value && convertedBy(schema, field, guess)?.includes(guess) === true;
    if (guessesOf(value).some(hasRightType) && convertedBy(schema, field, value)?.length === 0) warnOfMiss(name, field);
  }
  if (by.length <= 2 || combinations <= COMBINATIONS_MAX) return;
  const text = "a query has missed, and its values have too many spellings to try";
  warnOfCollection(name, "HOLDFAST_MANY_SPELLINGS", `${text}: pass them in the form that the records have`);
}

function warnOfMiss(collection: string, field: string): void {
  const text = `a query cannot match, because of its value for ${field}`;
  warnOfCollection(collection, "HOLDFAST_UNCONVERTED_QUERY", `${text}: convert it to the form that the records have`);
}
