// Says why a schema has refused a record. The library's own errors omit the schema's messages,
// which may quote a secret, but the user of a command can read the record anyway.
import type { RecordKey } from "../../../shared/client/collections/model/format.ts";
import { DATE_ADVICE, decode, OUTPUT_ADVICE } from "../../../shared/client/collections/values/record-codec.ts";
import { verdictOn } from "../../../shared/client/collections/values/conversions.ts";
import { objectsIn } from "../../../shared/client/collections/values/field-schemas.ts";
import { isSameJson, ownField } from "../../../shared/client/collections/values/trees.ts";
import type { StandardSchema } from "../../../shared/client/values/schema.ts";
import { KvError } from "../../../shared/errors.ts";
import { type Fields, fieldsIn, isObject } from "../../../shared/json.ts";
import { truncate } from "../../../shared/text.ts";
import { shown } from "../files/remarks.ts";
import type { Problem } from "../files/rows.ts";

const NAMES_CHARS_MAX = 200;

interface Issue {
  readonly path: readonly (string | number)[];
  readonly message: string;
}

/** Such as `email: Invalid email address; age: Too small`. */
export function causeOfRefusal({ details, message }: KvError): string {
  const issues = details["issues"] as readonly Issue[] | undefined;
  return issues?.map((issue) => issueText(issue)).join("; ") ?? message;
}

/** Why a row cannot be inserted, with each refused field and its value. */
export function problemsOf(error: unknown, schema: StandardSchema | undefined, row: Fields): Problem[] {
  const { issues, key } = (error instanceof KvError ? error.details : {}) as { issues?: Issue[]; key?: string };
  // A transform may throw anything.
  const cause = error instanceof Error ? error.message : String(error);
  const thrower = !issues && schema ? throwingField(schema, row) : undefined;
  const found = thrower === undefined ? issues : [{ path: [thrower], message: cause }];
  // The library's messages differ by the key of the record.
  if (!found?.length) return [{ problem: cause, ...(key !== undefined && { kind: (error as KvError).code }) }];
  const advice = cause.endsWith(OUTPUT_ADVICE) ? `. ${OUTPUT_ADVICE}` : "";
  return found.map((issue) => ({
    problem: (schema && isMissing(issue, row) ? missingText(issue, schema, row) : issueText(issue, row)) + advice,
    ...(issue.path.length > 0 && { path: issue.path }),
  }));
}

function isMissing({ path }: Issue, row: Fields): boolean {
  return path.length === 1 && !Object.hasOwn(row, String(path[0]));
}

/** Most often, its column has another name. */
function missingText({ path: [name], message }: Issue, schema: StandardSchema, row: Fields): string {
  const objects = objectsIn(schema);
  const unused = Object.keys(row).filter((given) => !objects.some(({ fields }) => fields.has(given)));
  const others = objects.length > 0 && unused.length > 0 ? `, and the schema has no ${namesText(unused)}` : "";
  return `${name}: ${message} (the row has no ${name}${others})`;
}

function namesText(names: readonly string[]): string {
  return truncate(names.map(shown).join(", "), NAMES_CHARS_MAX);
}

function throwingField(schema: StandardSchema, row: Fields): string | undefined {
  const fields = objectsIn(schema).flatMap((object) => [...object.fields]);
  return fields.find(([name, field]) => name in row && verdictOn(field, row[name]).issues?.length === 0)?.[0];
}

/** A stored record as the application reads it, or undefined if it cannot. */
export function validRecord(schema: StandardSchema, at: RecordKey, text: string): Fields | undefined {
  const record = recordOrRefusal(schema, at, text);
  return record instanceof KvError ? undefined : record;
}

/** A stored record is also invalid if the schema changes an indexed field. */
export function objectionTo(schema: StandardSchema, at: RecordKey, text: string): string | undefined {
  const [record, stored] = [recordOrRefusal(schema, at, text), fieldsIn(text)];
  if (record instanceof KvError) return causeOfRefusal(record);
  const changed = Object.keys(record).filter((name) => !isSameJson(record[name], stored[name]));
  return changed.length > 0
    ? `the schema changes ${changed.join(", ")}, so call rewrite(), or update it with --schema`
    : undefined;
}

function recordOrRefusal(schema: StandardSchema, at: RecordKey, text: string): Fields | KvError {
  try {
    return fieldsIn(JSON.stringify(decode(schema, at, text)));
  } catch (error) {
    if (error instanceof KvError) return error;
    throw error;
  }
}

function issueText({ path, message }: Issue, row?: Fields): string {
  const value = path.reduce<unknown>((parent, name) => (isObject(parent) ? ownField(parent, name) : undefined), row);
  const field = path.join(".") + (value === undefined ? "" : ` ${shown(value)}`);
  const advice = /expected date\b/i.test(message) ? ` (${DATE_ADVICE})` : "";
  return (path.length === 0 ? message : `${field}: ${message}`) + advice;
}
