// Reads and checks the whole file of an import. It is kept in memory, so a pipe is checked like a
// file, and what is stored is what was checked.
import { newId } from "../../../../shared/client/collections/ids.ts";
import { toJson } from "../../../../shared/client/json.ts";
import { badRequest, KvError } from "../../../../shared/errors.ts";
import type { Fields } from "../../../../shared/json.ts";
import { COLLECTION_PROBLEMS_MAX, RECORDS_IMPORT_MAX, RECORDS_SAMPLE_MAX } from "../../../../shared/limits.ts";
import { csvRows } from "../../../records/files/read-csv.ts";
import { isJson, jsonRows } from "../../../records/files/read-json.ts";
import { Remarks } from "../../../records/files/remarks.ts";
import { collectionKeyOf } from "../../../records/keys.ts";
import type { PlainRecord } from "../../../records/stored-collection.ts";
import { UsageError } from "../../failure.ts";
import { countOf, escaped } from "../../text.ts";
import type { Action } from "./action.ts";
import { NOTHING, readText, tooLarge } from "./import-text.ts";
import { learnShape } from "./sample.ts";

export interface PlannedRow {
  readonly place: string;
  /** It already has its id, so a repeated insert cannot double it. */
  readonly record: PlainRecord;
}

export interface ImportPlan {
  readonly rows: readonly PlannedRow[];
  readonly withoutId: number;
  /** Whether it has warned of something that may be a mistake. */
  readonly hasDoubts: boolean;
}

/** @param source What messages call the file. @throws UsageError */
export async function planImport(action: Action, source: string): Promise<ImportPlan> {
  const { context, collection } = action;
  const remarks = new Remarks();
  const text = await readText(action, source, remarks);
  const shape = await learnShape(action, RECORDS_SAMPLE_MAX);
  if (!isJson(text) && shape.records === 0)
    throw new UsageError(`CSV takes its types from the stored records, and ${collection.name} has none`, {
      hint: "import JSON or NDJSON, at least for the first record",
    });
  const bytesMax = await context.valueBytesMax();
  const plan = { rows: [] as PlannedRow[], withoutId: 0 };
  const placesByKey = new Map<string, string>();
  const add = (place: string, fields: Fields): void => {
    const record = recordOf(fields, bytesMax);
    for (const [key, index] of collection.conflicts.uniqueKeysOf(record)) {
      if (placesByKey.has(key)) throw badRequest(`has the same ${index} as ${placesByKey.get(key)}`);
      placesByKey.set(key, place);
    }
    for (const doubt of shape.doubtsAbout(record)) remarks.doubt(doubt, place);
    if (fields["id"] === undefined) plan.withoutId++;
    plan.rows.push({ place, record });
  };
  const onParsed = (rows: number): void => {
    if (rows > RECORDS_IMPORT_MAX) throw tooLarge(source, countOf(RECORDS_IMPORT_MAX, "record"));
    context.progress(`import: read ${countOf(rows, "record")}`);
  };
  const options = { types: shape, hasSchema: false, remarks, onParsed };
  const problems: string[] = [];
  for (const row of isJson(text) ? jsonRows(text, options) : csvRows(text, options)) {
    const problem = "problem" in row ? row.problem : refusalOf(() => add(row.place, row.fields));
    if (problem !== undefined) problems.push(`${source}, ${row.place}: ${problem}`);
    if (problems.length === COLLECTION_PROBLEMS_MAX) break;
    context.progress(`import: checked ${countOf(plan.rows.length, "record")}`);
  }
  printRemarks(action, source, remarks);
  if (problems.length > 0) refuse(action, problems);
  return { ...plan, hasDoubts: remarks.doubts.size > 0 };
}

function printRemarks({ context }: Action, source: string, { assumptions, doubts }: Remarks): void {
  for (const [assumption, subjects] of assumptions)
    context.warn(escaped(`Note: ${assumption}: ${[...subjects].join(", ")}.`));
  for (const [doubt, place] of doubts) context.warn(escaped(`Warning: ${source}, first in ${place}: ${doubt}.`));
}

function refuse({ context }: Action, problems: readonly string[]): never {
  const { length } = problems;
  const total = `Refused ${length === COLLECTION_PROBLEMS_MAX ? "at least " : ""}${countOf(length, "row")}. The first:`;
  if (length > 1) context.warn([...problems.map(escaped), total].join("\n"));
  throw new UsageError(`${problems[0]} ${NOTHING}`);
}

/** @throws KvError BAD_REQUEST */
function recordOf(fields: Fields, bytesMax: number): PlainRecord {
  const { id = newId(), key } = fields;
  if (typeof id !== "string") throw badRequest("the id must be text or a whole number");
  if (!("id" in fields) && typeof key === "string" && collectionKeyOf(key))
    throw badRequest("this is a key with its value, and no record: load it with `import`");
  const record = { id, ...fields };
  const bytes = Buffer.byteLength(toJson(id, record));
  if (bytes > bytesMax) throw badRequest(`the record has ${bytes} bytes, and the limit is ${bytesMax}`);
  return record;
}

function refusalOf(check: () => void): string | undefined {
  try {
    check();
    return undefined;
  } catch (error) {
    if (error instanceof KvError) return error.message;
    throw error;
  }
}
