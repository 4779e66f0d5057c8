// Finds the id that a step of the schema takes from a row, as from `film_id`.
import { verdictOn } from "../../../shared/client/collections/values/conversions.ts";
import { fieldSchemasOf, objectsIn } from "../../../shared/client/collections/values/field-schemas.ts";
import type { StandardSchema } from "../../../shared/client/values/schema.ts";
import { asFields, type Fields } from "../../../shared/json.ts";

/**
 * @param row Without an id.
 * @returns undefined also for a default or a coercion of the missing id
 */
export function derivedId(schema: StandardSchema, row: Fields): string | undefined {
  if (fieldSchemasOf(schema)) return undefined; // it has no step
  return idFrom(schema, row) ?? idFrom(schema, withTextIds(schema, row));
}

function idFrom(schema: StandardSchema, row: Fields): string | undefined {
  // A step may change its input.
  const idOfRow = (): unknown => asFields(outputOf(schema, JSON.parse(JSON.stringify(row))))["id"];
  const id = idOfRow();
  if (typeof id !== "string" || id === "" || id === "undefined") return undefined;
  const fields = objectsIn(schema).flatMap((object) => object.fields.get("id") ?? []);
  // The second run comes last, so that it also shows a default that the clock has changed.
  return fields.some((field) => outputOf(field, undefined) === id) || idOfRow() !== id ? undefined : id;
}

/** An id can be a whole number in JSON, also under another name. */
function withTextIds(schema: StandardSchema, row: Fields): Fields {
  const objects = objectsIn(schema);
  const mayBeId = (name: string, value: unknown): boolean =>
    Number.isSafeInteger(value) && !objects.some(({ fields }) => fields.has(name));
  return Object.fromEntries(
    Object.entries(row).map(([name, value]) => [name, mayBeId(name, value) ? String(value) : value]),
  );
}

function outputOf(schema: StandardSchema, value: unknown): unknown {
  const verdict = verdictOn(schema, value);
  return verdict.issues ? undefined : verdict.value;
}
