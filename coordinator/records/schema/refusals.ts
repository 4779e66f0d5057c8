// Says why a schema has refused a record. The library's own errors omit the schema's messages,
// which may quote a secret, but the user of a command can read the record anyway.
import type { RecordKey } from "../../../shared/client/collections/model/format.ts";
import { DATE_ADVICE, decode } from "../../../shared/client/collections/values/record-codec.ts";
import { isSameJson } from "../../../shared/client/collections/values/trees.ts";
import type { StandardSchema } from "../../../shared/client/values/schema.ts";
import { KvError } from "../../../shared/errors.ts";
import { type Fields, fieldsIn } from "../../../shared/json.ts";

interface Issue {
  readonly path: readonly (string | number)[];
  readonly message: string;
}

/** Such as `email: Invalid email address; age: Too small`. */
export function causeOfRefusal({ details, message }: KvError): string {
  const issues = details["issues"] as readonly Issue[] | undefined;
  return issues?.map(issueText).join("; ") ?? message;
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

function issueText({ path, message }: Issue): string {
  const advice = /expected date\b/i.test(message) ? ` (${DATE_ADVICE})` : "";
  return (path.length === 0 ? message : `${path.join(".")}: ${message}`) + advice;
}
