// Converts a value of a JSON file to the type of its field. SQLite has no booleans, dates or
// arrays, and most databases have numeric ids.
//
// Stored records only suggest a type. So without a schema, a value that cannot be converted stays.
import { type Column, readText } from "./cells.ts";
import { type FieldType, holdsDates, type Reading } from "./rows.ts";

/** `new Date` reads these in the same way everywhere. */
const ISO_DATE = /^\d{4}-\d\d-\d\d(?:T[\d:.]+(?:Z|[-+]\d\d:\d\d))?$/;

export function readValue(value: unknown, column: Column, hasSchema: boolean): Reading {
  const { field, name } = column;
  if (!field) return { value };
  if (value === null) return field.outputOf ? readNull(field, column) : { value };
  if (typeof value !== "number" && typeof value !== "string") return { value };
  if (!hasSchema && typeof value === "string" && !isEncoded(value, field)) return { value };
  const reading = typeof value === "number" ? readNumber(value, field, column) : readString(value, field, column);
  if ("problem" in reading) return hasSchema || name === "id" ? reading : { value };
  // Without a schema, the caller warns instead.
  if (hasSchema && typeof reading.value !== typeof value && !holdsDates(field))
    column.assume(conversionText(value, reading.value));
  return reading;
}

function conversionText(value: string | number, converted: unknown): string {
  if (typeof value === "string") return "text is read as the type of its field";
  return typeof converted === "boolean" ? "0 and 1 are read as false and true" : "numbers are read as text";
}

/** `z.coerce` would make 0, false or 1970 of it. */
function readNull({ types, isOptional }: FieldType, { assume }: Column): Reading {
  if (types.has("null")) return { value: null };
  if (!isOptional) return { problem: "is not allowed: the field needs a value" };
  assume("null is read as an absent field");
  return { value: undefined };
}

function readNumber(value: number, field: FieldType, column: Column): Reading {
  const { types, outputOf } = field;
  if (types.has("number") || outputOf?.(value) === value) return { value };
  if (holdsDates(field)) return readText(String(value), field, column, ".");
  if (types.has("boolean")) {
    if (value !== 0 && value !== 1) return { problem: "is not true or false" };
    return { value: value === 1 };
  }
  if (!types.has("text")) return { value };
  if (!Number.isSafeInteger(value) && (Number.isInteger(value) || !outputOf))
    return { problem: "may have lost digits: write it as text, in quotes" };
  return { value: String(value) };
}

function readString(value: string, field: FieldType, column: Column): Reading {
  if (field.types.has("text") && !field.hasOnlyDays) return { value };
  return readText(value, field, column, value.includes(",") ? undefined : ".");
}

/** Whether the text stands for a type that its database or JSON lacks. */
function isEncoded(text: string, field: FieldType): boolean {
  if (field.types.has("text")) return false;
  return field.types.has("date") ? !ISO_DATE.test(text) : /^[[{]/.test(text);
}
