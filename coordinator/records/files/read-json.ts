// Reads records from JSON, with the names and types of the collection's fields.
import type { Fields } from "../../../shared/json.ts";
import { COLLECTION_PROBLEMS_MAX } from "../../../shared/limits.ts";
import { type Column, columnOf } from "./columns.ts";
import { documentsIn } from "./json-documents.ts";
import { readValue } from "./json-values.ts";
import { unwrapMongo } from "./mongo.ts";
import { FieldNames } from "./names.ts";
import { shown } from "./remarks.ts";
import type { ReadOptions, Row } from "./rows.ts";

export function isJson(text: string): boolean {
  return /^(?:[[{]|$)/.test(text.trimStart());
}

export function* jsonRows(text: string, options: ReadOptions): Generator<Row> {
  const names = new FieldNames(options);
  const rows: Row[] = [];
  const values = new Map(["id", ...options.types.names].map((name) => [name, [] as unknown[]]));
  let problems = 0;
  for (const row of documentsIn(text, names, options)) {
    options.onParsed(rows.length + 1);
    if ("problem" in row) {
      rows.push(row);
      if (++problems === COLLECTION_PROBLEMS_MAX) break;
      continue;
    }
    const fields = plainFields(row.fields, names, options);
    for (const [name, value] of Object.entries(fields)) values.get(name)?.push(value);
    rows.push({ place: row.place, fields });
  }
  const columns = new Map([...values].map(([name, all]) => [name, columnOf(name, all, options)]));
  // Each row is released as soon as it is read.
  values.clear();
  rows.reverse();
  for (let row = rows.pop(); row; row = rows.pop())
    yield "problem" in row ? row : typedRow(row.place, row.fields, columns, options);
}

/** A key keeps its name if another one already has that of its field. */
function plainFields(given: Fields, names: FieldNames, { hasSchema, remarks }: ReadOptions): Fields {
  const fields = new Map<string, unknown>();
  for (const [key, value] of Object.entries(given)) {
    const meant = names.find(key) ?? key;
    const name = Object.hasOwn(given, meant) || fields.has(meant) ? key : meant;
    if (name !== key) names.noteRenamed(key, name);
    fields.set(name, hasSchema ? unwrapMongo(value, (assumption) => remarks.assume(assumption, name)) : value);
  }
  return Object.fromEntries(fields);
}

function typedRow(place: string, given: Fields, columns: ReadonlyMap<string, Column>, options: ReadOptions): Row {
  const fields: [string, unknown][] = [];
  for (const [name, value] of Object.entries(given)) {
    const column = columns.get(name);
    const reading = column ? readValue(value, column, options.hasSchema) : { value };
    if ("problem" in reading)
      return {
        place,
        problem: `${name} ${typeof value === "string" ? shown(value) : String(value)} ${reading.problem}`,
      };
    if (reading.value !== undefined) fields.push([name, reading.value]);
  }
  return { place, fields: Object.fromEntries(fields) };
}
