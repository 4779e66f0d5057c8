// Reads and checks the whole file of an import. It is kept in memory, so a pipe is checked like a
// file, and what is stored is what was checked.
import { defaultId } from "../../../shared/client/collections/values/default-id.ts";
import { recordJson } from "../../../shared/client/collections/values/record-json.ts";
import { ANY_VALUE, type StandardSchema } from "../../../shared/client/values/schema.ts";
import { badRequest } from "../../../shared/errors.ts";
import type { Fields } from "../../../shared/json.ts";
import { COLLECTION_PROBLEMS_MAX, RECORDS_IMPORT_MAX, RECORDS_SAMPLE_MAX } from "../../../shared/limits.ts";
import { csvRows } from "../../records/files/read-csv.ts";
import { isJson, jsonRows } from "../../records/files/read-json.ts";
import { RefusedRows } from "../../records/files/refused-rows.ts";
import { Remarks, shown } from "../../records/files/remarks.ts";
import type { FieldTypes, Problem, ReadOptions } from "../../records/files/rows.ts";
import { Shape } from "../../records/files/shape.ts";
import { collectionKeyOf } from "../../records/keys.ts";
import { changesBySchema } from "../../records/schema/changes.ts";
import { derivedId } from "../../records/schema/derived-id.ts";
import { problemsOf } from "../../records/schema/refusals.ts";
import { namesAskedBy, typesOf } from "../../records/schema/schema-types.ts";
import type { PlainRecord } from "../../records/stored-collection.ts";
import { UsageError } from "../failure.ts";
import { countOf, escaped } from "../text.ts";
import type { Action } from "./action.ts";
import { Heap } from "./heap.ts";
import { checkRoom, NOTHING, readText, tooLarge } from "./import-text.ts";
import { PlannedRows } from "./planned-rows.ts";
import { findTypes, learnShape } from "./sample.ts";

/** An array or a Map grows in one piece. These are the bytes of that, for each row or key in it. */
const GROWTH_BYTES = { row: 24, key: 56 };

export interface ImportPlan {
  readonly rows: PlannedRows;
  /** Rows that no id or unique value identifies, so that a second import stores them again. */
  readonly withoutId: number;
  /** Whether it has warned of something that may be a mistake. */
  readonly hasDoubts: boolean;
}

/** @param source What messages call the file. @throws UsageError */
export async function planImport(action: Action, source: string): Promise<ImportPlan> {
  const { context, collection } = action;
  const remarks = new Remarks();
  const heap = new Heap();
  const text = await readText(action, source, heap);
  const types = await fieldTypes(action, isJson(text));
  const bytesMax = await context.valueBytesMax();
  const plan = { rows: new PlannedRows(), withoutId: 0 };
  const placesByKey = new Map<string, string>();
  const add = (place: string, fields: Fields): Problem[] => {
    const { derived, given, record } = recordOf(fields, collection);
    const bytes = Buffer.byteLength(recordJson(record.id, record));
    if (bytes > bytesMax) throw badRequest(`the record has ${bytes} bytes, and the limit is ${bytesMax}`);
    const uniqueKeys = collection.conflicts.uniqueKeysOf(record);
    for (const [key, index] of uniqueKeys) {
      const first = placesByKey.get(key);
      if (first !== undefined) return [duplicateOf(first, index, record, collection)];
      placesByKey.set(key, place);
    }
    for (const [doubt, example] of changesBySchema(fields, record)) remarks.doubt(doubt, place, example);
    for (const doubt of types.doubtsAbout(record, given)) remarks.doubt(doubt, place);
    if (fields["id"] === undefined && derived === undefined && uniqueKeys.length === 1) plan.withoutId++;
    plan.rows.add({ place, record, given: collection.schema && given });
    return [];
  };
  const onParsed = (rows: number): void => {
    if (rows > RECORDS_IMPORT_MAX) throw tooLarge(source, countOf(RECORDS_IMPORT_MAX, "record"));
    context.progress(`import: read ${countOf(rows, "record")}`);
  };
  const options: ReadOptions = {
    types,
    hasSchema: collection.schema !== undefined,
    askedFor: collection.schema ? namesAskedBy(collection.schema) : new Set(),
    findStored: types instanceof Shape ? (wanted) => findTypes(action, wanted) : undefined,
    isValid: (fields) => isValid(fields, collection),
    remarks,
    onParsed,
    checkHeap: (rows) => checkRoom(heap, source, rows * GROWTH_BYTES.row),
  };
  const refused = new RefusedRows();
  for (const row of isJson(text) ? await jsonRows(text, options) : csvRows(text, options)) {
    try {
      refused.add(row.place, "problem" in row ? [row] : add(row.place, row.fields));
    } catch (error) {
      refused.add(row.place, problemsOf(error, collection.schema, "fields" in row ? row.fields : {}));
    }
    if (refused.count === COLLECTION_PROBLEMS_MAX) break;
    checkRoom(heap, source, placesByKey.size * GROWTH_BYTES.key);
    context.progress(`import: checked ${countOf(plan.rows.length, "record")}`);
  }
  printRemarks(action, source, remarks);
  if (refused.count > 0) refuse(action, source, refused.count, refused.lines(remarks));
  return { ...plan, hasDoubts: remarks.doubts.size > 0 };
}

/** @throws UsageError for CSV whose types nothing tells */
async function fieldTypes(action: Action, hasOwnTypes: boolean): Promise<FieldTypes> {
  const { name, schema } = action.collection;
  const types = (schema && typesOf(schema)) ?? (await learnShape(action, RECORDS_SAMPLE_MAX));
  if (hasOwnTypes || types.names.length > 0) return types;
  const other = schema ? "use an object of zod, valibot or ArkType" : "add --schema <module>#<export>";
  throw new UsageError(`CSV needs the types of the fields, and ${name} has no record that shows them`, {
    hint: `${other}, or import JSON`,
  });
}

function printRemarks({ context }: Action, source: string, remarks: Remarks): void {
  for (const note of remarks.notes()) context.warn(escaped(note));
  for (const doubt of remarks.doubts.values()) context.warn(escaped(`Warning: ${source}, ${doubt}.`));
}

function refuse({ context }: Action, source: string, rows: number, lines: readonly string[]): never {
  const [first, ...others] = lines.map((line) => `${source}, ${line}`);
  const total = `Refused ${rows === COLLECTION_PROBLEMS_MAX ? "at least " : ""}${countOf(rows, "row")}. The first:`;
  if (rows > 1 || others.length > 0) context.warn([...others.map(escaped), total].join("\n"));
  throw new UsageError(`${first} ${NOTHING}`);
}

function duplicateOf(first: string, index: string, record: Fields, { indexes }: Action["collection"]): Problem {
  const fields = indexes.find(({ name }) => name === index)?.by ?? [{ field: "id" }];
  const values = fields.map(({ field }) => shown(record[field] ?? null)).join(", ");
  return { kind: `same ${index}`, problem: `has the same ${index} as ${first}: ${values}` };
}

/** @throws If the collection refuses the fields */
function recordOf(
  fields: Fields,
  collection: Action["collection"],
): { derived: string | undefined; given: PlainRecord; record: PlainRecord } {
  const derived = collection.schema && !("id" in fields) ? derivedId(collection.schema, fields) : undefined;
  const given = withId(collection.schema ?? ANY_VALUE, fields, derived);
  return { derived, given, record: collection.asInserted(given) };
}

function isValid(fields: Fields, collection: Action["collection"]): boolean {
  try {
    recordOf(fields, collection);
    return true;
  } catch {
    return false;
  }
}

/** @throws KvError BAD_REQUEST */
function withId(schema: StandardSchema, fields: Fields, derived: string | undefined): PlainRecord {
  const { id = derived ?? defaultId(schema, fields), key } = fields;
  if (typeof id !== "string") throw badRequest("the id must be text or a whole number");
  if (!("id" in fields) && typeof key === "string" && collectionKeyOf(key))
    throw badRequest("this is a key with its value, and no record: load it with `import`");
  return { id, ...fields };
}
