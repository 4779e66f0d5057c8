// Validates a stored value with a Standard Schema (https://standardschema.dev), the interface that
// zod, valibot, ArkType and others share. We declare its shape, so there is no dependency.
//
// The message of our error names the key and the field, but never repeats the library's text:
// valibot and ArkType quote the value, which may be secret. That text is in `details.issues`.

import { KvError } from "../../errors.ts";
import { SCHEMA_ISSUE_CHARS_MAX, SCHEMA_ISSUES_MAX } from "../../limits.ts";

/** A schema of zod, valibot, ArkType or any other library that implements Standard Schema 1. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    // The compiler reports the first member that does not fit, and this one has a short message.
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
    readonly validate: (value: unknown) => Verdict<Output> | Promise<Verdict<Output>>;
  };
}

export type Verdict<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly Issue[] };

export interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** An element of `details.issues`. Plain data: a library's `Issue` can refer to the value. */
interface ReportedIssue {
  readonly path: readonly (string | number)[];
  readonly message: string;
}

/** @throws KvError BAD_REQUEST */
export function checkSchema(schema: unknown): asserts schema is StandardSchema {
  // Not a check for an object: ArkType's schemas are functions.
  const standard = (schema as Partial<StandardSchema> | null | undefined)?.["~standard"];
  if (standard?.version === 1 && typeof standard.validate === "function") return;
  throw new KvError("BAD_REQUEST", "the schema must be a Standard Schema, such as one of zod, valibot or ArkType");
}

/**
 * Returns the schema's output for the value.
 * @param key The key of the value, for the error.
 * @throws KvError INVALID_VALUE, or BAD_REQUEST if the schema is asynchronous
 */
export function validated<Output>(schema: StandardSchema<unknown, Output>, key: string, value: unknown): Output {
  const verdict = schema["~standard"].validate(value);
  if ("then" in verdict) {
    verdict.then(undefined, () => {}); // Its rejection would otherwise end the process.
    // zod also returns a promise if a refinement or a transform throws.
    const text = `the schema for ${JSON.stringify(key)} is asynchronous, or a function in it threw`;
    throw new KvError("BAD_REQUEST", `${text}: use a synchronous schema, and await other checks afterwards`, { key });
  }
  if (!verdict.issues) return verdict.value;
  // Not `map` or `slice`: ArkType's lists are subclasses of Array with other constructors.
  const issues = [...verdict.issues].slice(0, SCHEMA_ISSUES_MAX).map(reported);
  const field = fieldName(issues[0]?.path ?? []);
  const others = verdict.issues.length - 1;
  const where = `${field && ` at ${field}`}${others > 0 ? ` (and ${others} more)` : ""}`;
  const text = `the value of ${JSON.stringify(key)} does not match the schema${where}: see details.issues`;
  throw new KvError("INVALID_VALUE", text, { key, issues });
}

/** The error for a value that no schema can match, such as an image. */
export function notJson(key: string): KvError {
  const text = `the value of ${JSON.stringify(key)} is not JSON, so it does not match the schema`;
  return new KvError("INVALID_VALUE", text, { key, issues: [{ path: [], message: "not JSON" }] });
}

function reported({ path = [], message }: Issue): ReportedIssue {
  const names = [...path].slice(0, SCHEMA_ISSUE_CHARS_MAX).map((step) => (typeof step === "object" ? step.key : step));
  return { path: names.map((name) => (typeof name === "number" ? name : cut(String(name)))), message: cut(message) };
}

/** As in JavaScript: `items[2].price`. A name can come from the value, so an odd one is quoted. */
function fieldName(path: ReportedIssue["path"]): string {
  const steps = path.map((name) =>
    typeof name === "string" && /^[A-Za-z_$][\w$]*$/.test(name) ? `.${name}` : `[${JSON.stringify(name)}]`,
  );
  return cut(steps.join("").replace(/^\./, ""));
}

function cut(text: string): string {
  if (text.length <= SCHEMA_ISSUE_CHARS_MAX) return text;
  return `${text.slice(0, SCHEMA_ISSUE_CHARS_MAX - 1).replace(/[\ud800-\udbff]$/, "")}…`;
}

/** Accepts every value as it is. */
export const ANY_VALUE: StandardSchema = { "~standard": { version: 1, validate: (value) => ({ value }) } };
