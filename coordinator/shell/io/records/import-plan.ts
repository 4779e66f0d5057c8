// Reads and checks the whole file of an import. It is kept in memory, so a pipe is checked like a
// file, and what is stored is what was checked.
import { newId } from "../../../../shared/client/collections/ids.ts";
import { toJson } from "../../../../shared/client/json.ts";
import { badRequest, KvError } from "../../../../shared/errors.ts";
import type { Fields } from "../../../../shared/json.ts";
import { RECORDS_IMPORT_BYTES_MAX, RECORDS_IMPORT_MAX, RECORDS_SAMPLE_MAX } from "../../../../shared/limits.ts";
import { FileAccessError } from "../../../../shared/usage-error.ts";
import { csvRows } from "../../../records/files/read-csv.ts";
import { isJson, jsonRows } from "../../../records/files/read-json.ts";
import { collectionKeyOf } from "../../../records/keys.ts";
import type { PlainRecord } from "../../../records/stored-collection.ts";
import { throwIfCancelled, UsageError } from "../../failure.ts";
import { linesOf } from "../../import/decode-lines.ts";
import { countOf, escaped, sizeText } from "../../text.ts";
import type { Action } from "./action.ts";
import { learnShape } from "./sample.ts";

const REMARKS_MAX = 20;
const NOTHING = "(nothing was stored)";

export interface PlannedRow {
  readonly place: string;
  /** It already has its id, so a repeated insert cannot double it. */
  readonly record: PlainRecord;
}

export interface ImportPlan {
  readonly rows: readonly PlannedRow[];
  readonly withoutId: number;
  /** How rows differ from the stored records, each with the first place. */
  readonly doubts: ReadonlyMap<string, string>;
}

/** @param source What messages call the file. @throws UsageError */
export async function planImport(action: Action, source: string): Promise<ImportPlan> {
  const { context, collection } = action;
  const text = await readText(action, source);
  const shape = await learnShape(action, RECORDS_SAMPLE_MAX);
  if (!isJson(text) && shape.records === 0)
    throw new UsageError(`CSV takes its types from the stored records, and ${collection.name} has none`, {
      hint: "import JSON or NDJSON, at least for the first record",
    });
  const bytesMax = await context.valueBytesMax();
  const plan = { rows: [] as PlannedRow[], withoutId: 0, doubts: new Map<string, string>() };
  const placesByKey = new Map<string, string>();
  const add = (place: string, fields: Fields): void => {
    const record = recordOf(fields, bytesMax);
    for (const [key, index] of collection.conflicts.uniqueKeysOf(record)) {
      if (placesByKey.has(key)) throw badRequest(`has the same ${index} as ${placesByKey.get(key)}`);
      placesByKey.set(key, place);
    }
    for (const doubt of shape.doubtsAbout(record))
      if (!plan.doubts.has(doubt) && plan.doubts.size < REMARKS_MAX) plan.doubts.set(doubt, place);
    if (fields["id"] === undefined) plan.withoutId++;
    plan.rows.push({ place, record });
  };
  const problems: string[] = [];
  for (const row of isJson(text) ? jsonRows(text) : csvRows(text, shape)) {
    const problem = "problem" in row ? row.problem : refusalOf(() => add(row.place, row.fields));
    if (problem !== undefined) problems.push(`${source}, ${row.place}: ${problem}`);
    if (problems.length === REMARKS_MAX) break;
    if (plan.rows.length > RECORDS_IMPORT_MAX) throw tooLarge(source, countOf(RECORDS_IMPORT_MAX, "record"));
    context.progress(`import: checked ${countOf(plan.rows.length, "record")}`);
  }
  if (problems.length === 0) return plan;
  if (problems.length > 1) context.warn(problems.map(escaped).join("\n"));
  throw new UsageError(`${problems[0]} ${NOTHING}`);
}

async function readText({ context, collection, words: [file = ""] }: Action, source: string): Promise<string> {
  const lines: string[] = [];
  let bytes = 0;
  try {
    for await (const { text } of linesOf(context.files.chunks(file))) {
      throwIfCancelled(context);
      bytes += Buffer.byteLength(text);
      if (bytes > RECORDS_IMPORT_BYTES_MAX) break;
      lines.push(text);
      context.progress(`import: read ${countOf(lines.length, "line")}`);
    }
  } catch (error) {
    if (!(error instanceof UsageError) || error instanceof FileAccessError) throw error;
    const hint = error.hint.replace(/import -$/, `records ${collection.name} $&`);
    throw new UsageError(`${source}${error.message} ${NOTHING}`, { hint });
  }
  if (bytes > RECORDS_IMPORT_BYTES_MAX) throw tooLarge(source, sizeText(RECORDS_IMPORT_BYTES_MAX));
  return lines.join("");
}

/** @throws KvError BAD_REQUEST */
function recordOf(fields: Fields, bytesMax: number): PlainRecord {
  const { id = newId(), key } = fields;
  if (typeof id !== "string") throw badRequest("the id must be text, in quotes");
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

function tooLarge(source: string, limit: string): UsageError {
  return new UsageError(`${source} has more than ${limit} ${NOTHING}`, { hint: "split it" });
}
