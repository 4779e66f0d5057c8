// Reads records from JSON, with the names and types of the collection's fields.
//
// Stored records only suggest those. So a name or a type that a record of any tenant has stays as
// it is, and an export loads again unchanged.
import { ownField } from "../../../shared/client/collections/values/trees.ts";
import type { Fields } from "../../../shared/json.ts";
import { COLLECTION_PROBLEMS_MAX } from "../../../shared/limits.ts";
import { type JsonType, typeOf } from "../json-types.ts";
import type { Column } from "./cells.ts";
import { columnOf } from "./columns.ts";
import { documentsIn } from "./json-documents.ts";
import { readValue } from "./json-values.ts";
import { unwrapMongo } from "./mongo.ts";
import { FieldNames } from "./names.ts";
import { shown } from "./remarks.ts";
import type { ReadOptions, Row, TypesByName } from "./rows.ts";

const CONVERTIBLE: ReadonlySet<JsonType> = new Set(["text", "date", "number"]);

export function isJson(text: string): boolean {
  return /^(?:[[{]|$)/.test(text.trimStart());
}

export async function jsonRows(text: string, options: ReadOptions): Promise<Iterable<Row>> {
  const names = new FieldNames(options, "json");
  const rows: Row[] = [];
  const given: TypesByName = new Map();
  let problems = 0;
  for (const row of documentsIn(text, names, options)) {
    options.onParsed(rows.push(row));
    options.checkHeap(rows.length);
    if ("fields" in row)
      for (const [key, value] of Object.entries(row.fields))
        given.set(key, (given.get(key) ?? new Set()).add(typeOf(value)));
    else if (++problems === COLLECTION_PROBLEMS_MAX) break;
  }
  const meanings = names.match([...given.keys()]);
  const kept: TypesByName = (await options.findStored?.(changeable(given, meanings, options))) ?? new Map();
  for (const key of kept.keys()) meanings.set(key, key);
  for (const [at, row] of rows.entries()) {
    if ("fields" in row) rows[at] = { place: row.place, fields: plainFields(row.fields, meanings, names, options) };
    options.checkHeap(rows.length);
  }
  return typedRows(rows, new Set(["id", ...meanings.values()]), kept, options);
}

/** The keys that would get another name, and the types that their field lacks. */
function changeable(given: TypesByName, meanings: ReadonlyMap<string, string>, { types }: ReadOptions): TypesByName {
  const found: TypesByName = new Map();
  for (const [key, all] of given) {
    const name = meanings.get(key);
    if (name === undefined || key === "id") continue;
    const held = types.field(name, [])?.types;
    const converted = [...all].filter((type) => CONVERTIBLE.has(type) && !held?.has(type));
    if (name !== key || converted.length > 0) found.set(key, name === key ? new Set(converted) : all);
  }
  return found;
}

/** A key keeps its name if another one already has that of its field. */
function plainFields(
  given: Fields,
  meanings: ReadonlyMap<string, string>,
  names: FieldNames,
  { hasSchema, remarks }: ReadOptions,
): Fields {
  const fields = new Map<string, unknown>();
  for (const [key, value] of Object.entries(given)) {
    const meant = meanings.get(key) ?? key;
    const name = Object.hasOwn(given, meant) || fields.has(meant) ? key : meant;
    if (name !== key) names.noteRenamed(key, name);
    fields.set(name, hasSchema ? unwrapMongo(value, (assumption) => remarks.assume(assumption, name)) : value);
  }
  return Object.fromEntries(fields);
}

function* typedRows(rows: Row[], used: ReadonlySet<string>, kept: TypesByName, options: ReadOptions): Generator<Row> {
  const valuesOf = (name: string): unknown[] =>
    rows.map((row) => ("fields" in row ? ownField(row.fields, name) : undefined)).filter((one) => one !== undefined);
  const columns = new Map([...used].map((name) => [name, columnOf(name, valuesOf(name), options)]));
  // Each row is released as soon as it is read.
  rows.reverse();
  for (let row = rows.pop(); row; row = rows.pop())
    yield "problem" in row ? row : typedRow(row.place, row.fields, columns, kept, options);
}

function typedRow(
  place: string,
  given: Fields,
  columns: ReadonlyMap<string, Column>,
  kept: TypesByName,
  { hasSchema, remarks }: ReadOptions,
): Row {
  const fields: [string, unknown][] = [];
  for (const [name, value] of Object.entries(given)) {
    const column = kept.get(name)?.has(typeOf(value)) ? undefined : columns.get(name);
    const reading = column ? readValue(value, column, hasSchema) : { value };
    if ("problem" in reading) return { place, path: [name], problem: `${name} ${shown(value)} ${reading.problem}` };
    if (!hasSchema && reading.value !== value)
      remarks.doubt(`${name} is converted from ${typeOf(value)} to ${typeOf(reading.value)}`, place);
    if (reading.value !== undefined) fields.push([name, reading.value]);
  }
  return { place, fields: Object.fromEntries(fields) };
}
