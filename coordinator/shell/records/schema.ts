// What the actions do with `--schema`, and what they say without it.
import { KvError } from "../../../shared/errors.ts";
import type { Fields } from "../../../shared/json.ts";
import { quotedKey } from "../../../shared/text.ts";
import { columnOf } from "../../records/files/columns.ts";
import { readValue } from "../../records/files/json-values.ts";
import { Remarks } from "../../records/files/remarks.ts";
import { causeOfRefusal } from "../../records/schema/refusals.ts";
import { typesOf } from "../../records/schema/schema-types.ts";
import type { PlainRecord } from "../../records/stored-collection.ts";
import type { Reply } from "../command.ts";
import { describeFailure, UsageError } from "../failure.ts";
import { escaped, jsonText, truncate } from "../text.ts";
import type { Action } from "./action.ts";

export function noteMissingSchema({ context, collection }: Action): void {
  if (!collection.schema) context.warn("Note: no schema has run. To use yours, add --schema <module>#<export>.");
}

/** Reads what the user has typed as an import would. @throws UsageError */
export function typedFields({ context, collection: { schema } }: Action, given: Fields): Fields {
  const types = schema && typesOf(schema);
  if (!types) return given;
  const remarks = new Remarks();
  const fields = Object.entries(given).map(([name, value]): [string, unknown] => {
    const reading = readValue(value, columnOf(name, [value], { types, remarks }), true);
    if ("problem" in reading) throw new UsageError(`${name} ${truncate(jsonText(value), 40)} ${reading.problem}`);
    return [name, reading.value];
  });
  for (const note of remarks.notes()) context.warn(escaped(note));
  return Object.fromEntries(fields);
}

/** A misspelt field would otherwise be dropped without an error. @throws UsageError */
export function checkPatch({ collection }: Action, before: PlainRecord, patch: Fields): void {
  let after: PlainRecord;
  try {
    after = collection.asUpdated(before, patch);
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    throw new UsageError(`the schema refuses the updated record: ${causeOfRefusal(error)}`);
  }
  const dropped = Object.keys(patch).find((name) => patch[name] !== undefined && !Object.hasOwn(after, name));
  if (dropped !== undefined) throw new UsageError(`the schema stores no field ${quotedKey(dropped)}`);
}

/** For a read of one record. The library's error only points to its details, and means status 3. */
export function refusalReply({ collection }: Action, error: unknown): Reply | undefined {
  if (!collection.schema || !(error instanceof KvError) || error.code !== "INVALID_VALUE") return undefined;
  const text = `the schema refuses the record ${quotedKey(String(error.details["id"]))}: ${causeOfRefusal(error)}`;
  const { line, json } = describeFailure(new KvError(error.code, text, error.details), { writes: false });
  return { lines: [], notes: [line], json, status: 1 };
}
