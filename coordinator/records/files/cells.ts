// Converts between the values of records and the cells of a spreadsheet.
//
// A cell has no type, so it takes that of its field. What a locale writes in its own way is
// accepted if it has one meaning, and refused if it has two.
import { isSameJson } from "../../../shared/client/collections/values/trees.ts";
import { KvError } from "../../../shared/errors.ts";
import { isObject, jsonIn } from "../../../shared/json.ts";
import { type JsonType, typeOf } from "../json-types.ts";
import { fitsNumber, parseJson } from "../typed-json.ts";
import { type DateColumn, readDate, readDay } from "./dates.ts";
import { formOf, isOwnNotation } from "./own-notation.ts";
import { postgresArraysIn } from "./postgres-array.ts";
import type { FieldType, Reading } from "./rows.ts";

export interface Column extends DateColumn {
  readonly name: string;
  /** Undefined if the collection has no such field. */
  readonly field: FieldType | undefined;
  /** Whether it has a number or a boolean that only the schema's transform reads. */
  readonly hasOwnNotation: boolean;
  readonly ownDateForms: ReadonlySet<string>;
}

export type DecimalMark = "." | ",";

/** What a spreadsheet saves in place of a long number, or of a formula's result. */
const SHORTENED = String.raw`-?\d(?:[.,]\d+)?E\+\d\d+`;
const FAILED = String.raw`#(?:N/A|NAME\?|(?:VALUE|REF|DIV/0|NUM|NULL|SPILL|ERROR)!)`;
const IS_SHORTENED = new RegExp(`^${SHORTENED}$`);
const IS_FAILED = new RegExp(`^${FAILED}$`);

/** A spreadsheet that expects another separator also begins a cell after these characters. */
const CELL_START = String.raw`(^|[;\t\r\n])`;
const NEEDS_APOSTROPHE = String.raw`(?='*(?:[ "]*[-=+@－＝＋＠]|(?:${SHORTENED}|${FAILED})$))`;
const UNGUARDED = new RegExp(CELL_START + NEEDS_APOSTROPHE, "g");
const GUARDED = new RegExp(`${CELL_START}'${NEEDS_APOSTROPHE}`, "g");

const TRUE = /^(?:true|t|yes|1|wahr|vrai|verdadero|verdadeiro|vero|waar)$/i;
const FALSE = /^(?:false|f|no|0|falsch|faux|falso|onwaar)$/i;
const NUMBERS: Readonly<Record<DecimalMark, RegExp>> = {
  ".": /^([-+]?)(0|[1-9]\d*|[1-9]\d{0,2}(?:[,'’\s]\d{3})+)(?:\.(\d+))?([eE][-+]?\d+)?$/,
  ",": /^([-+]?)(0|[1-9]\d*|[1-9]\d{0,2}(?:[.'’\s]\d{3})+)(?:,(\d+))?([eE][-+]?\d+)?$/,
};

/** An apostrophe keeps a spreadsheet from running text as a formula. */
export function cellOf(value: unknown): string {
  if (value === undefined || value === null) return "";
  if (typeof value === "number") return String(value);
  return (typeof value === "string" ? value : JSON.stringify(value)).replace(UNGUARDED, "$1'");
}

export function textIn(cell: string): string {
  return cell.replace(GUARDED, "$1");
}

/** @param mark Undefined if the file does not show which it uses. */
export function readCell(cell: string, column: Column, mark: DecimalMark | undefined): Reading {
  if (IS_SHORTENED.test(cell))
    return { problem: "may have lost digits: format the column as text, and enter it again" };
  if (IS_FAILED.test(cell)) return { problem: "is the error of a formula" };
  const { field } = column;
  if (!field) return { value: undefined };
  if ((field.types.has("text") ? cell : cell.trim()) === "") return readEmpty(field, column);
  const reading = readText(textIn(cell), field, column, mark);
  if (!isSqlNull(cell.trim()) || !(field.isOptional || field.types.has("null"))) return reading;
  // Text never changes, because an export writes the text NULL in the same way.
  if ("value" in reading && (!field.outputOf || field.outputOf(reading.value) !== undefined)) return reading;
  column.assume(`${cell.trim()} is read as an empty cell`);
  return readEmpty(field, column);
}

/** As the tools of MySQL, SQL Server and PostgreSQL write it. */
export function isSqlNull(cell: unknown): boolean {
  return cell === "NULL" || cell === "\\N";
}

function readEmpty(field: FieldType, column: Column): Reading {
  if (field.isOptional) {
    if (field.outputOf?.(undefined) !== undefined) column.assume("empty cells get the schema's default");
    else if (field.types.has("null")) column.assume("empty cells are read as absent, not as null");
    return { value: undefined };
  }
  if (field.types.has("null")) return { value: null };
  return field.types.has("text") && !field.hasOnlyDays
    ? { value: "" }
    : { problem: "is empty, but the field needs a value" };
}

/** Leaves text to the schema's transform, or converts it. */
export function readText(text: string, field: FieldType, column: Column, mark: DecimalMark | undefined): Reading {
  const asIs = { value: text };
  const output = !field.types.has("text") || field.hasOnlyDays ? field.outputOf?.(text) : undefined;
  // Such as "auto" in a field of numbers, or a date that the schema keeps as text.
  if (output === text || (column.ownDateForms.size > 0 && column.ownDateForms.has(formOf(text)))) return asIs;
  if (column.hasOwnNotation && output !== undefined && (!isPlain(text) || isOwnNotation(text, field))) return asIs;
  const reading = convert(text, field, column, mark);
  if ("problem" in reading) return reading;
  // An export has plain values, which a transform for the source of the data would change again.
  const differs = output !== undefined && output !== reading.value && isPlain(text);
  if (differs && isOwnNotation(text, field) && !isSameJson(output, field.outputOf?.(reading.value)))
    column.assume("plain values are read as they are, and not by the schema's transform");
  return reading;
}

/** Whether a transform makes a number or a boolean of text that the import cannot read. */
export function provesOwnNotation(value: unknown, field: FieldType): boolean {
  if (typeof value !== "string" || field.types.has("text")) return false;
  if (!field.types.has("number") && !field.types.has("boolean")) return false;
  if (value.trim() === "" || isSqlNull(value.trim()) || isPlain(value)) return false;
  const text = textIn(value);
  return ["number", "boolean"].includes(typeof field.outputOf?.(text)) && isOwnNotation(text, field);
}

function isPlain(text: string): boolean {
  const trimmed = text.trim();
  return [NUMBERS["."], NUMBERS[","], TRUE, FALSE].some((form) => form.test(trimmed));
}

/** Reads text as the one type of its field that it fits. */
function convert(text: string, field: FieldType, column: Column, mark: DecimalMark | undefined): Reading {
  const isText = field.types.has("text");
  const types = [...field.types].filter((type) => type !== "null" && !(isText && type === "date"));
  const readings = types.map((type) => readAs(type, text, column, mark));
  const valid = readings.filter((reading) => "value" in reading);
  if (valid.length > 1) {
    // A schema that takes any JSON also takes text.
    const json = field.outputOf && valid.find(({ value }) => isObject(value) && isSameJson(value, jsonIn(text)));
    const meanings = valid.map(({ value }) => typeOf(value)).join(" or ");
    return json ?? { problem: `may be ${meanings}, and the field takes either: import JSON` };
  }
  if (valid.length === 0 && isOwnNotation(text, field)) return { value: text };
  return valid[0] ?? readings[0] ?? { problem: "has no known type, because the stored records have null: import JSON" };
}

/** The mark that a number proves. 1,234 proves none. */
export function markIn(cell: string): DecimalMark | undefined {
  const marks = ([".", ","] as const).filter((mark) => NUMBERS[mark].test(cell.trim()));
  return marks.length === 1 ? marks[0] : undefined;
}

function readAs(type: JsonType, text: string, column: Column, mark: DecimalMark | undefined): Reading {
  const trimmed = text.trim();
  if (type === "number") return readNumber(trimmed, mark);
  if (type === "date") return readDate(trimmed, column);
  if (type === "boolean")
    return TRUE.test(trimmed) || FALSE.test(trimmed)
      ? { value: TRUE.test(trimmed) }
      : { problem: "is not true or false" };
  if (type !== "text") return readJson(type, text, column);
  return column.field?.hasOnlyDays ? readDay(trimmed, column) : { value: text };
}

function readNumber(text: string, mark: DecimalMark | undefined): Reading {
  const [withPoint, withComma] = [digitsOf(text, "."), digitsOf(text, ",")];
  const digits = mark === "," ? (withComma ?? withPoint) : (withPoint ?? withComma);
  if (digits === undefined) return { problem: "is not a plain number" };
  if (mark === undefined && withComma !== undefined && withComma !== digits)
    return { problem: `may be ${withPoint} or ${withComma}: format the column with 4 decimals` };
  return fitsNumber(digits) ? { value: Number(digits) } : { problem: "has too many digits for a number" };
}

function digitsOf(text: string, mark: DecimalMark): string | undefined {
  const [, sign, whole, fraction, exponent = ""] = NUMBERS[mark].exec(text) ?? [];
  if (whole === undefined) return undefined;
  return `${sign === "-" ? sign : ""}${whole.replace(/\D/g, "")}${fraction ? `.${fraction}` : ""}${exponent}`;
}

function readJson(type: JsonType, text: string, { field }: Column): Reading {
  try {
    const value = parseJson(text);
    if (typeOf(value) === type) return { value };
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
  }
  const value = postgresArraysIn(text).find((one) => typeOf(field?.outputOf?.(one) ?? null) === type);
  if (value !== undefined) return { value };
  return { problem: `is not JSON such as ${type === "array" ? '["a","b"]' : '{"a":1}'}` };
}
