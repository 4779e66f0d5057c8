// Reads the values of a query, such as `active=no`, by the types of their fields.
import type { StandardSchema } from "../../../shared/client/values/schema.ts";
import { badRequest } from "../../../shared/errors.ts";
import { type Fields, jsonIn } from "../../../shared/json.ts";
import { readText } from "../files/cells.ts";
import { columnOf } from "../files/columns.ts";
import { shown } from "../files/remarks.ts";
import type { FieldTypes } from "../files/rows.ts";
import { typesOf } from "./schema-types.ts";

/** The library then applies the fields' transforms. @throws KvError BAD_REQUEST */
export function queryValues(schema: StandardSchema, typed: Readonly<Record<string, string>>): Fields {
  const types = typesOf(schema);
  if (!types) return typed;
  return Object.fromEntries(Object.entries(typed).map(([name, text]) => [name, valueOf(name, text, types)]));
}

function valueOf(name: string, text: string, types: FieldTypes): unknown {
  const column = columnOf(name, [text], { types });
  const { field } = column;
  if (!field || (field.types.has("text") && !field.hasOnlyDays)) return text;
  if (text === "null") return null;
  // A query names one element of an array.
  if (field.types.has("array")) return field.outputOf?.([text]) ? text : (jsonIn(text) ?? text);
  const reading = readText(text, field, column, ".");
  if ("problem" in reading) throw badRequest(`${name} ${shown(text)} ${reading.problem}`);
  return reading.value;
}
