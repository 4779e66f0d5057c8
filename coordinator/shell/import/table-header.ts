// Finds the header of a table: the first line with the columns key and value. It shows the
// separator and the padding. The lines above it are a title, unless one has a key and a value.

import { type Padding, paddingOf } from "../../../shared/csv-padding.ts";
import { IMPORT_TITLE_ROWS_MAX } from "../../../shared/limits.ts";
import { UsageError } from "../failure.ts";
import { safeText, truncate } from "../text.ts";
import { at, type Reading } from "./entry.ts";
import { checkDistinct, fieldsNamed, isLikeExpiry, LIFETIMES } from "./field-names.ts";
import { type Line, type Lines, nextLine } from "./lines.ts";

export interface Header {
  readonly line: Line;
  readonly separator: string;
  readonly padding: Padding | undefined;
  /** Of the columns, as the file spells them. */
  readonly titles: readonly string[];
  /** The same, with our names for the fields of an entry. */
  readonly names: readonly string[];
}

const SEPARATORS = [",", ";", "\t"];
const EMPTY_ROW = /^[\s,;"]*$/;
const EXPECTED =
  'write lines such as {"key":"apple","value":"123"}, a JSON array of them, a JSON object of keys and values, or CSV with commas, semicolons or tabs';

/** Undefined if the file has only a preamble. @throws UsageError with the line */
export async function readHeader(first: Line, lines: Lines, { onTitle }: Reading): Promise<Header | undefined> {
  const named = /^"?sep=(.)"?$/i.exec(first.text.replace(/[\r\n]+$/, ""))?.[1]; // for Excel
  const isPreamble = named !== undefined || /^#TYPE [\w.]/.test(first.text); // the latter is PowerShell's
  const top = isPreamble ? await nextLine(lines) : first;
  if (top === undefined) return undefined;
  const above: Line[] = [];
  for (let line: Line | undefined = top; line !== undefined; line = await nextLine(lines)) {
    const header = headerIn(line, named === undefined ? SEPARATORS : [named]);
    if (header !== undefined) {
      at(`:${line.number}`, () => checkColumns(header));
      for (const title of above) checkTitle(title, header);
      if (above.length > 0) onTitle(line.number);
      return header;
    }
    if (!EMPTY_ROW.test(line.text.replaceAll(named ?? ",", "")) && above.push(line) > IMPORT_TITLE_ROWS_MAX) break;
  }
  const what = "this is neither JSON nor a CSV header with the columns key and value";
  throw new UsageError(`:${top.number}: ${what}`, { hint: EXPECTED });
}

function headerIn(line: Line, separators: readonly string[]): Header | undefined {
  for (const separator of separators) {
    const cells = roughCells(line, separator);
    const titles = cells.map(textIn);
    const names = fieldsNamed(titles);
    if (names.includes("key") && names.includes("value"))
      return { line, separator, padding: paddingOf(cells, separator), titles, names };
  }
  return undefined;
}

/** @throws UsageError */
function checkColumns({ titles, names }: Header): void {
  checkDistinct(titles, names);
  const unclear = names.find(isLikeExpiry);
  if (unclear !== undefined)
    throw new UsageError(`${safeText(truncate(unclear, 40))} is not known`, { hint: `name it ${LIFETIMES}` });
}

/** Sorting a file moves entries above its header. @throws UsageError */
function checkTitle(title: Line, { line, separator, names }: Header): void {
  const cells = roughCells(title, separator).map(textIn);
  if (!cells[names.indexOf("key")] || !cells[names.indexOf("value")]) return;
  const what = `this row may be an entry, but the header is below it, in line ${line.number}`;
  const hint = "if it is one, move it below the header, and otherwise remove it";
  throw new UsageError(`:${title.number}: ${what}`, { hint });
}

/**
 * Separators within quotes are blanked: none of our names has one. A quote behind a letter or a
 * digit, as in `width 5"`, opens nothing.
 */
function roughCells({ text }: Line, separator: string): readonly string[] {
  return text
    .replace(/\r?\n?$/, "")
    .replace(/(?<![\p{L}\p{N}])(?:"[^"]*")+/gu, (quoted) => quoted.replaceAll(separator, " "))
    .split(separator);
}

function textIn(cell: string): string {
  return cell.trim().replace(/^"(.*)"$/, "$1");
}
