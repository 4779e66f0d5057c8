// Reads records from CSV, as spreadsheets save it: separated by commas, semicolons or tabs, and
// with empty rows and columns anywhere. The first row that is not empty names the fields.
import { CsvError, parse } from "csv-parse/sync";
import { truncate } from "../../../shared/text.ts";
import { type DecimalMark, markIn, readCell, textIn } from "./cells.ts";
import type { Row } from "./rows.ts";
import type { Shape } from "./shape.ts";

/** Of Excel, and of PowerShell. A spreadsheet does not count it as a row. */
const PREAMBLE = /^(?:"?sep=(.)"?|#TYPE [\w.].*)(?:\r\n?|\n)/i;
const SHOWN_CHARS_MAX = 40;

interface Cells {
  readonly place: string;
  readonly cells: readonly string[];
}

export function* csvRows(whole: string, shape: Shape): Generator<Row> {
  const [preamble = "", named] = PREAMBLE.exec(whole) ?? [];
  const text = whole.slice(preamble.length);
  const separator = named ?? separatorOf(text);
  const table = tableIn(text, separator);
  if (!Array.isArray(table)) return yield table;
  const header = table.shift();
  if (!header) return;
  const names = header.cells.map((title) => fieldNamed(textIn(title), shape));
  const problem = headerProblem(names, table, shape);
  if (problem !== undefined) return yield { place: header.place, problem };
  const mark = decimalMarkOf(names, table, shape, separator);
  for (const row of table) yield rowOf(row, names, shape, mark);
}

/** The most frequent one in the header. */
function separatorOf(text: string): string {
  const start = text.search(/[^\s,;"]/);
  const lineStart = Math.max(text.lastIndexOf("\n", start), text.lastIndexOf("\r", start)) + 1;
  const header = /.*/.exec(text.slice(lineStart))?.[0].replace(/"[^"]*"/g, "") ?? "";
  return [",", ";", "\t"].reduce((best, other) =>
    header.split(other).length > header.split(best).length ? other : best,
  );
}

/** The rows that are not empty, or the first that is no CSV. */
function tableIn(text: string, delimiter: string): Cells[] | Row {
  const table: Cells[] = [];
  let rows = 0;
  const add = (cells: string[]): null => {
    rows++;
    if (cells.some((cell) => cell.trim() !== "")) table.push({ place: `row ${rows}`, cells });
    return null;
  };
  try {
    parse(text, { delimiter, record_delimiter: ["\r\n", "\n", "\r"], relax_column_count: true, on_record: add });
    return table;
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    const what = error.code === "CSV_QUOTE_NOT_CLOSED" ? "a quote is never closed" : "a quote is within a cell";
    return { place: `row ${rows + 1}`, problem: `${what}: put the cell in quotes, and double each quote in it` };
  }
}

/** Spreadsheets capitalise what is typed, so `Email` means `email`. */
function fieldNamed(title: string, { fields }: Shape): string {
  if (fields.has(title)) return title;
  const [only, other] = [...fields.keys()].filter((name) => name.toLowerCase() === title.trim().toLowerCase());
  return only !== undefined && other === undefined ? only : title.trim();
}

function headerProblem(names: readonly string[], table: readonly Cells[], { fields }: Shape): string | undefined {
  const known = truncate([...fields.keys()].join(", "), 200);
  if (!names.some((name) => fields.has(name))) return `this is no header: name the columns, as in ${known}`;
  for (const [column, name] of names.entries()) {
    if (fields.has(name) && names.indexOf(name) < column) return `two columns are named ${shown(name)}`;
    if (name !== "" && !fields.has(name) && table.some(({ cells }) => cells[column]?.trim()))
      return `the stored records have no field ${shown(name)}, so its type is unknown: import JSON, or use ${known}`;
  }
  return undefined;
}

/** The one that the file's numbers prove. Without any, only commas between cells imply a point. */
function decimalMarkOf(
  names: readonly string[],
  table: readonly Cells[],
  { fields }: Shape,
  separator: string,
): DecimalMark | undefined {
  const columns = names.flatMap((name, column) => (fields.get(name)?.types.has("number") ? [column] : []));
  const numbers = table.flatMap(({ cells }) => columns.map((column) => cells[column] ?? ""));
  const [mark, other] = new Set(numbers.flatMap((cell) => markIn(cell) ?? []));
  if (mark !== undefined) return other === undefined ? mark : undefined;
  return separator === "," && !numbers.some((cell) => cell.includes(",")) ? "." : undefined;
}

function rowOf({ place, cells }: Cells, names: readonly string[], shape: Shape, mark: DecimalMark | undefined): Row {
  if (cells.length > names.length || cells.length <= names.findLastIndex((name) => name !== ""))
    return { place, problem: `the header has ${names.length} cells, and this row has ${cells.length}` };
  const fields: [string, unknown][] = [];
  for (const [column, cell] of cells.entries()) {
    const name = names[column] ?? "";
    if (!shape.fields.has(name) && cell.trim() !== "")
      return { place, problem: `${shown(cell)} is in column ${column + 1}, which has no name` };
    const reading = readCell(cell, name, shape, mark);
    if ("problem" in reading) return { place, problem: `${name} ${cell && `${shown(cell)} `}${reading.problem}` };
    if (reading.value !== undefined) fields.push([name, reading.value]);
  }
  return { place, fields: Object.fromEntries(fields) };
}

function shown(cell: string): string {
  return JSON.stringify(truncate(cell, SHOWN_CHARS_MAX));
}
