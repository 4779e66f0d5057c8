// Reads records from CSV, as spreadsheets and databases save it: separated by commas, semicolons or
// tabs, and with empty rows and columns anywhere.
import { hasOnlyEscapes } from "../../../shared/backslash-escapes.ts";
import { truncate } from "../../../shared/text.ts";
import { type Column, type DecimalMark, isSqlNull, markIn, readCell, textIn } from "./cells.ts";
import { columnOf } from "./columns.ts";
import { type Cells, type Table, tableIn } from "./csv-table.ts";
import { withoutObjectId } from "./mongo.ts";
import { FieldNames } from "./names.ts";
import { shown } from "./remarks.ts";
import type { ReadOptions, Row } from "./rows.ts";

export function* csvRows(text: string, options: ReadOptions): Generator<Row> {
  const names = new FieldNames(options, "csv");
  const table = tableIn(text, names, options);
  if ("problem" in table) return yield table;
  const header = table.rows.shift();
  if (!header) return;
  const titles = header.cells.map(textIn);
  const meanings = names.match(titles);
  const columns = titles.map((title, at) => columnOf(nameOf(title, meanings, names), cellsAt(table, at), options));
  const problem = headerProblem(columns, table, options);
  if (problem !== undefined) return yield { place: `row ${header.number}`, problem };
  const mark = decimalMarkOf(columns, table);
  const strays = table.above.filter((row) => !isTitle(row, columns, mark, options));
  const record = strays.find((row) => looksLikeRecord(row, columns, mark, options));
  const advice = "if it is one, move it below the header, and otherwise remove it";
  if (record) {
    const below = `may be a record, but the header is below it, in row ${header.number}`;
    yield { place: `row ${record.number}`, problem: `${below}: ${advice}` };
  } else if (strays[0])
    options.remarks.doubt("a skipped row above the header may be a record", `row ${strays[0].number}`, advice);
  const mayHaveEscapes = table.separator === "\t" && hasOnlyEscapes(text);
  // Each row is released as soon as it is read.
  table.rows.reverse();
  for (let row = table.rows.pop(); row; row = table.rows.pop()) {
    const read = repeats(row, header)
      ? { place: `row ${row.number}`, problem: "repeats the header" }
      : rowOf(row, columns, mark, options);
    if (mayHaveEscapes) doubtBackslashes(read, options);
    yield read;
  }
}

function doubtBackslashes(row: Row, { remarks }: ReadOptions): void {
  const advice = "if they are escapes, as from PostgreSQL's COPY or MySQL, export CSV or JSON";
  for (const [name, value] of "fields" in row ? Object.entries(row.fields) : [])
    if (typeof value === "string" && value.includes("\\") && !isSqlNull(value))
      remarks.doubt(`${name} has backslashes, which are read as text`, row.place, advice);
}

/** As in joined files, where it could pass for a record. `trim` also drops a byte-order mark. */
function repeats({ cells }: Cells, header: Cells): boolean {
  return cells.length === header.cells.length && cells.every((cell, at) => cell.trim() === header.cells[at]?.trim());
}

/** Sorting a file moves records above its header. A title fills one cell, and is no valid record. */
function isTitle(row: Cells, columns: readonly Column[], mark: DecimalMark | undefined, options: ReadOptions): boolean {
  if (filledIn(row) > 1) return false;
  const read = rowOf(row, columns, mark, options);
  return "problem" in read || !options.isValid(read.fields);
}

function lacksColumns({ cells }: Cells, columns: readonly Column[]): boolean {
  return cells.length <= columns.findLastIndex(({ name }) => name !== "");
}

function filledIn({ cells }: Cells): number {
  return cells.filter((cell) => cell.trim() !== "").length;
}

/**
 * Unlike a row of labels, a record fits the types of its columns. It also fills most of them, or has
 * a value that is not text.
 */
function looksLikeRecord(
  row: Cells,
  columns: readonly Column[],
  mark: DecimalMark | undefined,
  options: ReadOptions,
): boolean {
  const filled = filledIn(row);
  if (filled < 2) return false;
  const read = rowOf(row, columns, mark, options);
  if (!("fields" in read)) return false;
  const fillsMost = filled > columns.filter(({ name }) => name !== "").length / 2;
  return fillsMost || Object.values(read.fields).some((value) => value !== null && typeof value !== "string");
}

function cellsAt({ rows }: Table, column: number): string[] {
  return rows.map(({ cells }) => cells[column] ?? "");
}

function nameOf(title: string, meanings: ReadonlyMap<string, string>, names: FieldNames): string {
  const name = meanings.get(title) ?? title.trim();
  // Spreadsheets capitalise what is typed, which is not worth a remark.
  if (name.trim().toLowerCase() !== title.trim().toLowerCase()) names.noteRenamed(title, name);
  return name;
}

function headerProblem(
  columns: readonly Column[],
  table: Table,
  { types, hasSchema }: ReadOptions,
): string | undefined {
  const known = truncate(types.names.join(", "), 200);
  if (!table.hasHeader)
    return `this is no header, and no JSON: name the columns, with commas, semicolons or tabs between them, as in ${known}. If the header is further down, move it to the top`;
  for (const [at, { name, field }] of columns.entries()) {
    if (field && columns.findIndex((other) => other.name === name) < at) return `two columns are named ${shown(name)}`;
    if (name !== "" && !field && !hasSchema && cellsAt(table, at).some((cell) => cell.trim()))
      return `the stored records have no field ${shown(name)}, so its type is unknown: add --schema, import JSON, or use ${known}`;
  }
  return undefined;
}

/** The one that the file's numbers prove. Without any, only commas between cells imply a point. */
function decimalMarkOf(columns: readonly Column[], table: Table): DecimalMark | undefined {
  const marks = new Set<DecimalMark | undefined>();
  let hasComma = false;
  for (const [at, { field }] of columns.entries())
    for (const cell of field?.types.has("number") ? cellsAt(table, at) : []) {
      marks.add(markIn(cell));
      hasComma ||= cell.includes(",");
    }
  const [mark, other] = [...marks].filter(Boolean);
  if (mark !== undefined) return other === undefined ? mark : undefined;
  return table.separator === "," && !hasComma ? "." : undefined;
}

function rowOf(row: Cells, columns: readonly Column[], mark: DecimalMark | undefined, options: ReadOptions): Row {
  const { cells, emptyTexts } = row;
  const place = `row ${row.number}`;
  if (cells.length > columns.length || lacksColumns(row, columns))
    return { place, problem: `the header has ${columns.length} cells, and this row has ${cells.length}` };
  const fields: [string, unknown][] = [];
  for (const [at, column] of columns.entries()) {
    const { name, field } = column;
    const cell = cells[at] ?? "";
    if (!field && cell.trim() !== "") {
      if (name === "")
        return { place, kind: `column ${at + 1}`, problem: `${shown(cell)} is in column ${at + 1}, which has no name` };
      fields.push([name, textIn(cell)]); // the schema drops, keeps or refuses it
      continue;
    }
    const isEmptyText = emptyTexts?.includes(at) && field?.outputOf?.("") === "";
    const plain = options.hasSchema ? withoutObjectId(cell, column.assume) : cell;
    const reading = isEmptyText ? { value: "" } : readCell(plain, column, mark);
    if ("problem" in reading)
      return { place, path: [name], problem: `${name} ${cell && `${shown(cell)} `}${reading.problem}` };
    if (isSqlNull(reading.value) && (!field?.outputOf || typeof field.outputOf(cell) === "string"))
      options.remarks.doubt(`${name} has ${cell}, which is read as text`, place, nullAdvice(cell));
    if (reading.value !== undefined) fields.push([name, reading.value]);
  }
  return { place, fields: Object.fromEntries(fields) };
}

function nullAdvice(cell: string): string {
  const transform = `z.preprocess((cell) => (cell === ${JSON.stringify(cell)} ? null : cell), z.string().nullable())`;
  return `if it means null, use --schema with ${transform}`;
}
