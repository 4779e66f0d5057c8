// Asks an application's schema for the types of its fields, so that a file's values are parsed
// before the schema sees them: `z.coerce.boolean()` would make "false" true.
//
// A transform declares no type. But a collection's schema accepts its own output, so the types of a
// field are those of its outputs for sample values.
import { type InnerObject, objectsIn } from "../../../shared/client/collections/values/field-schemas.ts";
import { verdictOn } from "../../../shared/client/collections/values/conversions.ts";
import type { StandardSchema } from "../../../shared/client/values/schema.ts";
import { isObject, jsonIn } from "../../../shared/json.ts";
import { isSqlNull } from "../files/cells.ts";
import { postgresArraysIn } from "../files/postgres-array.ts";
import type { FieldType, FieldTypes } from "../files/rows.ts";
import { DAY } from "../files/shape.ts";
import { typeOf } from "../json-types.ts";

const SAMPLES: readonly unknown[] = [
  [false, true, -1, 0.5, 1, 100, 2_000, 1e6],
  ["1990-05-17", "2090-05-17"].flatMap((day) => [day, `${day}T09:30:00.000Z`]),
  // The last two are as long as those dates, for text of a fixed length.
  ["ab", "abcd-ef-gh", "abcd-ef-ghTij:kl:mn.opqZ"],
  [{}, [], ["ab"], [1]],
].flat();
/** The file's own values are the samples for a field that refuses all others, such as an enum. */
const EXAMPLES_MAX = 100;

/** @returns undefined for a schema whose library does not reveal its fields */
export function typesOf(schema: StandardSchema): FieldTypes | undefined {
  const objects = objectsIn(schema);
  if (objects.length === 0) return undefined;
  const names = new Set(objects.flatMap(({ fields }) => [...fields.keys()]));
  return {
    names: [...names],
    field: (name, examples) => (names.has(name) ? fieldIn(objects, name, examples) : undefined),
    *doubtsAbout(record, given) {
      for (const name of Object.keys(given))
        if (!names.has(name) && Object.hasOwn(record, name))
          yield `${name} is stored, but the schema does not declare it`;
    },
  };
}

/** The names that the schema or one of its steps looks up in a record. */
export function namesAskedBy(schema: StandardSchema): Set<string> {
  const names = new Set<string>();
  const noting =
    <Result>(trap: (record: object, name: string | symbol) => Result) =>
    (record: object, name: string | symbol): Result => {
      names.add(String(name));
      return trap(record, name);
    };
  verdictOn(schema, new Proxy({}, { get: noting(Reflect.get), has: noting(Reflect.has) }));
  return names;
}

/** In a union, a field takes what it takes in any of the objects. */
function fieldIn(objects: readonly InnerObject[], name: string, examples: readonly unknown[]): FieldType {
  const schemas = objects.flatMap(({ fields }) => fields.get(name) ?? []);
  const outputOf = (value: unknown): unknown => {
    for (const schema of schemas) {
      const verdict = verdictOn(schema, value);
      if (!verdict.issues) return verdict.value;
    }
    return undefined;
  };
  const outputs = typicalOutputs(outputOf, examples);
  const isNullable = outputOf(null) === null;
  // Some versions of zod also coerce a missing field.
  const missing = outputOf(undefined);
  const coercesMissing = missing === "undefined" || (isNullable && missing === false && outputOf("false") === true);
  // If one object of a union needs null, the others drop it.
  const requiring = objects.filter((object) => requires(object, name)).length;
  return {
    types: new Set([...outputs, ...(isNullable ? [null] : [])].map(typeOf)),
    hasOnlyDays: outputs.every((output) => typeof output !== "string" || DAY.test(output)),
    isOptional: !coercesMissing && (isNullable ? requiring === 0 : requiring < objects.length),
    outputOf,
    accepts: (value) => schemas.some((schema) => !verdictOn(schema, value).issues),
  };
}

function typicalOutputs(outputOf: (value: unknown) => unknown, examples: readonly unknown[]): unknown[] {
  const own = examples
    .filter((example) => example !== "" && example !== null && !isSqlNull(example))
    .slice(0, EXAMPLES_MAX)
    .flatMap((example) => [example, ...(typeof example === "string" ? parsedForms(example) : [])]);
  for (const samples of [SAMPLES, own]) {
    const outputs = samples.map(outputOf).filter((output) => output !== undefined && output !== null);
    if (outputs.length > 0) return outputs;
  }
  // The schema will refuse these rows, and say why.
  return [own.find(isObject) ?? "text"];
}

function parsedForms(text: string): unknown[] {
  return [jsonIn(text) ?? jsonIn(text.replace(",", ".")) ?? text, ...postgresArraysIn(text)];
}

/** ArkType and `exactOptional` mark the key as optional, so the field's own schema cannot tell. */
function requires({ schema }: InnerObject, name: string): boolean {
  const { issues = [] } = verdictOn(schema, {});
  return [...issues].some(({ path: [first] = [] }) => (isObject(first) ? first.key : first) === name);
}
