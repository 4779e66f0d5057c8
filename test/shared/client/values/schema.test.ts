// `entry.json(schema)` with whatever the Standard Schema interface allows a library to return.
// clients/schemas.test.ts runs it with zod, valibot and ArkType.
import { inspect } from "node:util";
import fc from "fast-check";
import { expect, expectTypeOf, test } from "vitest";
import { KvError, type StandardSchema } from "../../../../shared/client/client.ts";
import { Entry } from "../../../../shared/client/values/entry.ts";
import { SCHEMA_ISSUE_CHARS_MAX, SCHEMA_ISSUES_MAX } from "../../../../shared/limits.ts";
import type { WireValue } from "../../../../shared/model/record.ts";
import { LONG } from "../../../support/long.ts";

const entryOf = (value: WireValue): Entry => new Entry({ key: "user:1", version: "1.1", value });
const schemaOf = (validate: StandardSchema["~standard"]["validate"]): StandardSchema => ({
  "~standard": { version: 1, validate },
});

function errorOf(read: () => unknown): KvError {
  try {
    read();
  } catch (error) {
    if (error instanceof KvError) return error;
  }
  throw new Error("it threw no KvError");
}

test("the error is small, has one line, and has no text of the library", () => {
  const text = fc.oneof(fc.string({ unit: "binary" }), fc.constantFrom("a\nb", "😀".repeat(500), "x".repeat(5_000)));
  const name = fc.oneof(text, fc.nat(), fc.constant(Symbol("name")));
  const path = fc.array(fc.oneof(name, fc.record({ key: name })));
  const issue = fc.record({ message: text.map((more) => `hunter2${more}`), path }, { requiredKeys: ["message"] });
  const property = fc.property(fc.array(issue, { maxLength: 30, size: "max" }), (issues) => {
    const error = errorOf(() => entryOf("{}").json(schemaOf(() => ({ issues }))));
    expect(error).toMatchObject({ code: "INVALID_VALUE", details: { key: "user:1" } });
    expect(error.message).toMatch(/^the value of "user:1" does not match the schema[^\n\p{Surrogate}]{0,250}$/u);
    expect(inspect(error)).not.toContain("hunter2");
    const kept = error.details["issues"] as readonly { readonly path: readonly unknown[]; readonly message: string }[];
    expect(kept).toHaveLength(Math.min(issues.length, SCHEMA_ISSUES_MAX));
    expect(JSON.parse(JSON.stringify(kept))).toEqual(kept);
    const lengths = kept.flatMap((one) => [one.message, ...one.path]).map((part) => String(part).length);
    expect(Math.max(0, ...lengths)).toBeLessThanOrEqual(SCHEMA_ISSUE_CHARS_MAX);
  });
  fc.assert(property, { numRuns: LONG ? 3_000 : 50 });
});

test("a field is named as in JavaScript", () => {
  const issues = [{ message: "bad", path: ["items", 2, { key: "unit price" }, "net"] }, { message: "bad" }];
  expect(() => entryOf("{}").json(schemaOf(() => ({ issues })))).toThrow(
    'the value of "user:1" does not match the schema at items[2]["unit price"].net (and 1 more): see details.issues',
  );
});

test.for<WireValue>(["hunter2", { base64: "/w==" }])("with a schema, %o is an invalid value", (value) => {
  const error = errorOf(() => entryOf(value).json(schemaOf((parsed) => ({ value: parsed }))));
  expect(error).toMatchObject({ code: "INVALID_VALUE", details: { key: "user:1", issues: [{ path: [] }] } });
  expect(error.message).toBe('the value of "user:1" is not JSON, so it does not match the schema');
});

test("the rejection of an asynchronous schema is handled", async () => {
  const schema = schemaOf(() => Promise.reject(new Error("late")));
  expect(errorOf(() => entryOf("1").json(schema))).toMatchObject({ code: "BAD_REQUEST", details: { key: "user:1" } });
  await new Promise((resolve) => setImmediate(resolve)); // vitest fails the run on an unhandled one
});

test.for([null, 0, {}, JSON.parse, { "~standard": { version: 2, validate: Number } }])("%o is no schema", (schema) => {
  expect(() => entryOf("1").json(schema as never)).toThrow("must be a Standard Schema");
});

test("without a schema, json has the types and the error that it always had", () => {
  const entries = [entryOf("1")];
  expectTypeOf(entries.map((entry) => entry.json())).toEqualTypeOf<unknown[]>();
  expectTypeOf(entries.map((entry) => entry.json<number>())).toEqualTypeOf<number[]>();
  expectTypeOf<Parameters<Entry["json"]>>().toEqualTypeOf<[]>();
  const inferred: number = entryOf("1").json();
  expect(inferred).toBe(1);
  expect(() => entryOf("{").json()).toThrow(SyntaxError);
});
