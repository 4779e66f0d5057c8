// Compares what a write stores with what its caller gave. A refusal only concerns a value that the
// call brings, so a record that an earlier release has stored stays writable.
import { types } from "node:util";
import { type Fields, fieldsIn, jsonIn, jsonTextOf } from "../../../json.ts";
import { quotedKey } from "../../../text.ts";
import { type StandardSchema, validated } from "../../values/schema.ts";
import { warnOfCollection } from "../../warnings/warnings.ts";
import { SIGNED_YEAR, WITH_OFFSET } from "./dates.ts";
import type { Declaration } from "../model/declaration.ts";
import type { RecordKey } from "../model/format.ts";
import { declares, outputWith } from "./probes.ts";
import { type Encoded, invalid } from "./record-codec.ts";
import { hasToJson, isSameJson, ownField, somePair } from "./trees.ts";
import { storedFields } from "./record-json.ts";

const askedForId = new WeakSet<Declaration>();

export interface Write {
  readonly at: RecordKey;
  /** The record or the patch. */
  readonly given: Fields;
  readonly after: Encoded;
}

/** Runs before the caller can change its object. @throws KvError INVALID_VALUE */
export function checkLosses(declaration: Declaration, { at, given, after }: Write): void {
  const hidden = hiddenField(declaration, given, after);
  if (hidden !== undefined)
    throw invalid(at, `would not store its field ${quotedKey(hidden)}, which its toJSON omits: hide it after the read`);
  const stored = storedFields(after.text);
  const hasWrapper = somePair(after.record, stored, isWrapper);
  if (hasWrapper && isMasked(given, after.record)) warnOfToJson(declaration.name);
  if (somePair(given, stored, isCoerced)) warnOfCoercion(declaration, given, after.text);
}

function warnOfCoercion({ name: collection, schema }: Declaration, given: Fields, json: string): void {
  const stored = fieldsIn(json);
  // A schema that refuses "0" does not coerce, so its 0 is a default.
  const isDefault = (name: string): boolean => stored[name] === 0 && !outputWith(schema, json, { [name]: "0" });
  const field = Object.keys(given).find(
    (name) => somePair([given[name]], [stored[name]], isCoerced) && !isDefault(name),
  );
  if (field === undefined) return;
  const text = `the schema of ${quotedKey(field)} stores null or "" as 0, "null" or 1970, or "false" as true`;
  warnOfCollection(
    collection,
    "HOLDFAST_COERCED_VALUE",
    `${text}: make the field nullable, or convert the value before the write`,
  );
}

/** The checks that depend on the stored JSON, if there is any. @throws KvError INVALID_VALUE */
export function checkReplacement(declaration: Declaration, write: Write, before?: string): void {
  checkSortedDates(declaration, write, before);
  if (before !== undefined && masksStored(declaration.schema, write, before)) warnOfToJson(declaration.name);
}

export function warnOfToJson(collection: string): void {
  const advice = "if it hides a secret, that is lost, so wrap the value after the read";
  warnOfCollection(collection, "HOLDFAST_TO_JSON", `a toJSON omits a field, or changes its value: ${advice}`);
}

/** What `Number`, `String`, `Boolean` and `new Date` make of an empty value, or of "false". */
export function isCoerced(given: unknown, stored: unknown): boolean {
  if (given === null) return stored === 0 || stored === "null" || stored === "1970-01-01T00:00:00.000Z";
  return given === "" ? stored === 0 : stored === true && (given === "false" || given === "0");
}

/** A declared field that a toJSON of the whole record omits. It warns of any other loss. */
export function hiddenField(
  { name: collection, schema }: Declaration,
  given: Fields,
  { text, record }: Encoded,
): string | undefined {
  if (!hasToJson(given) && !hasToJson(record)) return undefined;
  const shown = [given, record].filter((value) => hasToJson(value)).map((value) => fieldsIn(JSON.stringify(value)));
  const read = outputWith(schema, text, {});
  for (const [name, value] of Object.entries(given)) {
    if (value === record[name]) continue;
    const meant = outputWith(schema, text, { [name]: value });
    if (!meant || isSameJson(meant[name], read?.[name])) continue;
    if (shown.some((fields) => !Object.hasOwn(fields, name)) && declares(schema, text, name)) return name;
    warnOfToJson(collection);
  }
  return undefined;
}

/** Whether the schema wraps a value, at any depth, in an object that has other JSON. */
export function isMasked(given: Fields, record: Fields): boolean {
  return somePair(
    jsonOf(given),
    record,
    (value, output) => output !== record && isWrapper(output) && !isSameJson(value, jsonOf(output)),
  );
}

/** A wrapper that was read and is written back hides its value from us, but the stored JSON has it. */
function masksStored(schema: StandardSchema, { given, after }: Write, before: string): boolean {
  if (!somePair(given, storedFields(after.text), isWrapper)) return false;
  try {
    return isMasked(fieldsIn(before), validated(schema, "", fieldsIn(before)) as Fields);
  } catch {
    return false; // a write may mend a record that the schema cannot read
  }
}

function isWrapper(value: unknown): boolean {
  return hasToJson(value) && !types.isDate(value) && !(value instanceof URL);
}

function jsonOf(value: unknown): unknown {
  return jsonIn(jsonTextOf(value) ?? "");
}

function checkSortedDates({ name: collection, indexes }: Declaration, { at, given, after }: Write, before = ""): void {
  for (const { name, sort } of indexes)
    for (const { field } of sort) {
      const value = after.record[field];
      const text = hasToJson(value) ? value.toJSON() : value;
      if (typeof text !== "string" || !(SIGNED_YEAR.test(text) || WITH_OFFSET.test(text))) continue;
      const isBrought = ownField(given, field) !== undefined && fieldsIn(before)[field] !== text;
      if (isBrought && hasToJson(value) && text.startsWith("+"))
        throw invalid(
          at,
          `has a year after 9999 in ${quotedKey(field)}, which the index ${name} cannot sort: use 9999`,
        );
      warnOfDateOrder(collection, name);
    }
}

export function warnOfDateOrder(collection: string, index: string): void {
  const advice = "store a Date, with a year from 0 to 9999";
  warnOfCollection(
    collection,
    "HOLDFAST_DATE_ORDER",
    `the index ${index} sorts a date with an offset or a sign as text: ${advice}`,
  );
}

/** `insert` makes the id before the schema sees the record. Programs rely on its order. */
export function warnOfDefaultId(declaration: Declaration, text: string): void {
  if (askedForId.has(declaration)) return;
  askedForId.add(declaration);
  const { name: collection, schema } = declaration;
  const id = outputWith(schema, text, { id: undefined })?.["id"];
  // A coercion makes "undefined" of a missing id, and any UUID is as good as ours.
  if (typeof id === "string" && !/^(|undefined|[\da-f-]{36})$/.test(id))
    warnOfCollection(
      collection,
      "HOLDFAST_DEFAULT_ID",
      "insert makes a UUID, and ignores the schema's default for id: pass the id",
    );
}

/** For a write by older code, which cannot mean to remove a field that its schema does not read. */
export function warnOfNewerFields({ name, schema }: Declaration, before: string, after: string): void {
  const unread = countUnread(schema, before);
  if (unread === 0 || countUnread(schema, after) >= unread) return;
  const text = "a write drops fields that this schema lacks, and that a higher version may use";
  warnOfCollection(name, "HOLDFAST_NEWER_FIELDS", `${text}: use update, and let nested objects keep unknown fields`);
}

function countUnread(schema: Declaration["schema"], text: string): number {
  const stored = fieldsIn(text);
  let count = 0;
  somePair(stored, outputWith(schema, text, {}) ?? stored, (_value, read) => {
    if (read === undefined) count++;
    return false;
  });
  return count;
}
