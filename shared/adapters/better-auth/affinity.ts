// Better Auth passes a form's text on as it is, and relies on the column to convert it. This does
// what SQLite's type affinity does for numbers and booleans. Any other value stays as it is.
import type { Fields } from "../../json.ts";
import type { Model } from "./schema.ts";

/** `Number` also takes "", "0x10" and "Infinity". */
const DECIMAL = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;

export function typedValue({ types }: Model, field: string, value: unknown): unknown {
  const type = types.get(field);
  if (type !== "number" && type !== "boolean") return value;
  const number = typeof value === "string" && DECIMAL.test(value.trim()) ? Number(value) : value;
  // A larger number would lose digits.
  if (typeof number !== "number" || Math.abs(number) > Number.MAX_SAFE_INTEGER) return value;
  return type === "number" ? number : number === 1;
}

export function typedFields(model: Model, fields: Fields): Fields {
  return Object.fromEntries(Object.entries(fields).map(([field, value]) => [field, typedValue(model, field, value)]));
}
