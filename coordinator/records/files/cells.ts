// Converts between the values of records and the cells of a spreadsheet.
//
// A cell has no type, so it takes that of its field in the stored records. What a locale writes in
// its own way is accepted if it has one meaning, and refused if it has two.
import { KvError } from "../../../shared/errors.ts";
import { type JsonType, typeOf } from "../json-types.ts";
import { fitsNumber, parseJson } from "../typed-json.ts";
import { DAY, type FieldShape, type Shape } from "./shape.ts";

export type DecimalMark = "." | ",";
/** An undefined value means that the record lacks the field. */
export type Reading = { readonly value: unknown } | { readonly problem: string };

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
const INSTANT = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?)(?:Z|([-+]\d\d):?(\d\d)?))?$/;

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
export function readCell(cell: string, name: string, shape: Shape, mark: DecimalMark | undefined): Reading {
  if (IS_SHORTENED.test(cell))
    return { problem: "may have lost digits: format the column as text, and enter it again" };
  if (IS_FAILED.test(cell)) return { problem: "is the error of a formula" };
  if (name === "id") return { value: cell === "" ? undefined : textIn(cell) };
  const field = shape.fields.get(name);
  const isText = field?.types.has("text") === true;
  if ((isText ? cell : cell.trim()) === "") {
    if (!field || shape.isOptional(name)) return { value: undefined };
    if (field.types.has("null")) return { value: null };
    return isText && !field.hasOnlyDays ? { value: "" } : { problem: "is empty, unlike in the stored records" };
  }
  const types = [...(field?.types ?? [])].filter((type) => type !== "null" && !(isText && type === "date"));
  const readings = field ? types.map((type) => readAs(type, textIn(cell), field, mark)) : [];
  const valid = readings.filter((reading) => "value" in reading);
  if (valid.length > 1) return { problem: `may be ${types.join(" or ")}, as in the stored records: import JSON` };
  return valid[0] ?? readings[0] ?? { problem: "has no known type, because the stored records have null: import JSON" };
}

/** The mark that a number proves. 1,234 proves none. */
export function markIn(cell: string): DecimalMark | undefined {
  const marks = ([".", ","] as const).filter((mark) => NUMBERS[mark].test(cell.trim()));
  return marks.length === 1 ? marks[0] : undefined;
}

function readAs(type: JsonType, text: string, { hasOnlyDays }: FieldShape, mark: DecimalMark | undefined): Reading {
  const trimmed = text.trim();
  if (type === "number") return readNumber(trimmed, mark);
  if (type === "date") return readDate(trimmed);
  if (type === "boolean")
    return TRUE.test(trimmed) || FALSE.test(trimmed)
      ? { value: TRUE.test(trimmed) }
      : { problem: "is not true or false" };
  if (type !== "text") return readJson(type, text);
  if (!hasOnlyDays) return { value: text };
  return isDay(trimmed) ? { value: trimmed } : { problem: "is not a day such as 2030-12-31" };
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

/** A day without a time begins in UTC, as for `new Date`. */
function readDate(text: string): Reading {
  const [, day = "", time = "00:00", hours = "+00", minutes = "00"] = INSTANT.exec(text) ?? [];
  const date = new Date(`${day}T${time}${hours}:${minutes}`);
  if (isDay(day) && !Number.isNaN(date.getTime())) return { value: date.toISOString() };
  return { problem: "is not a date such as 2030-12-31 or 2030-12-31T14:05Z" };
}

/** `Date` would take 30 February for a day in March. */
function isDay(text: string): boolean {
  return DAY.test(text) && typeOf(`${text}T00:00:00.000Z`) === "date";
}

function readJson(type: JsonType, text: string): Reading {
  try {
    const value = parseJson(text);
    if (typeOf(value) === type) return { value };
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
  }
  return { problem: `is not JSON such as ${type === "array" ? '["a","b"]' : '{"a":1}'}` };
}
