// Writes records as NDJSON, as a JSON array, or as CSV, a page at a time.
import { isSameJson, ownField } from "../../../shared/client/collections/values/trees.ts";
import { badRequest } from "../../../shared/errors.ts";
import type { Fields } from "../../../shared/json.ts";
import { RECORDS_FIELDS_MAX } from "../../../shared/limits.ts";
import { jsonText } from "../../../shared/text.ts";
import { type Column, cellOf, readCell } from "./cells.ts";
import { columnOf } from "./columns.ts";
import type { Shape } from "./shape.ts";

type Pages = AsyncIterable<readonly Fields[]> | Iterable<readonly Fields[]>;

/** Without it, Excel reads UTF-8 in the encoding of its locale. */
const BYTE_ORDER_MARK = "\uFEFF";

export async function* ndjsonTexts(pages: Pages): AsyncGenerator<string> {
  for await (const page of pages) yield page.map((record) => `${jsonText(record)}\n`).join("");
}

export async function* jsonTexts(pages: Pages): AsyncGenerator<string> {
  let records = 0;
  yield "[";
  for await (const page of pages)
    yield page.map((record) => `${records++ > 0 ? "," : ""}\n${jsonText(record)}`).join("");
  yield "\n]\n";
}

/**
 * @param shape Of the same records. It has the columns.
 * @param inexact Gets the fields that an import would not read back, such as null beside "".
 * @throws KvError BAD_REQUEST if a field has no column
 */
export async function* csvTexts(pages: Pages, shape: Shape, inexact: Set<string>): AsyncGenerator<string> {
  const names = [...new Set(["id", ...shape.fields.keys()])];
  const columns = names.map((name) => columnOf(name, [], { types: shape }));
  const checkedCell = (column: Column, value: unknown): string => {
    const cell = cellOf(value);
    const read = readCell(cell, column, ".");
    const isText = !cell.includes("\0") && !/\p{Surrogate}/u.test(cell);
    if (!isText || "problem" in read || !isSameJson(read.value, value)) inexact.add(column.name);
    return cell;
  };
  const recordLine = (record: Fields): string => {
    if (Object.keys(record).every((name) => shape.fields.has(name)))
      return lineOf(columns.map((column) => checkedCell(column, ownField(record, column.name))));
    throw badRequest(`the records have over ${RECORDS_FIELDS_MAX} fields, or have just got a new one: export JSON`);
  };
  yield BYTE_ORDER_MARK + lineOf(names.map(cellOf));
  for await (const page of pages) yield page.map(recordLine).join("");
}

function lineOf(cells: readonly string[]): string {
  return `${cells.map((cell) => (/[",;\t\r\n]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell)).join(",")}\r\n`;
}
