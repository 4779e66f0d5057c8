// Splits CSV into a header and rows of cells. The header is the row near the top that names most
// fields. It shows the separator, and whether the file pads or quotes its cells.
import { CsvError, type Options, parse } from "csv-parse/sync";
import { type Padding, paddingOf, withoutPadding } from "../../../shared/csv-padding.ts";
import { IMPORT_TITLE_ROWS_MAX } from "../../../shared/limits.ts";
import { textIn } from "./cells.ts";
import type { FieldNames } from "./names.ts";
import type { ReadOptions } from "./rows.ts";

/** Of Excel, and of PowerShell. A spreadsheet does not count it as a row. */
const PREAMBLE = /^(?:"?sep=(.)"?|#TYPE [\w.].*)(?:\r\n?|\n)/i;
const SEPARATORS = [",", ";", "\t"];
const SEARCHED_CHARS = 256 * 1024;

export interface Cells {
  /** The first row is 1. */
  readonly number: number;
  readonly cells: readonly string[];
  /** The columns with `""`. SQL's tools write empty text like that, and NULL as nothing. */
  readonly emptyTexts?: readonly number[];
}

export interface Table {
  readonly separator: string;
  /** If not, `rows` begins at the top, and may be incomplete. */
  readonly hasHeader: boolean;
  /** Those that are not empty, from the header on. */
  readonly rows: Cells[];
  /** Those above the header. */
  readonly above: readonly Cells[];
}

interface Header {
  readonly number: number;
  /** As it is in the file, with its padding. */
  readonly raw: string;
  readonly separator: string;
  readonly score: number;
  readonly start: Start;
  readonly above: readonly Cells[];
}

/** What precedes a row. */
interface Start {
  readonly rows: number;
  readonly bytes: number;
}

const TOP: Start = { rows: 0, bytes: 0 };

interface BrokenRow {
  readonly place: string;
  readonly problem: string;
}

export function tableIn(
  whole: string,
  names: FieldNames,
  { remarks, onParsed, checkHeap }: ReadOptions,
): Table | BrokenRow {
  const [preamble = "", named] = PREAMBLE.exec(whole) ?? [];
  const text = whole.slice(preamble.length);
  const header = headerIn(text.slice(0, SEARCHED_CHARS), named === undefined ? SEPARATORS : [named], names);
  const { separator, above } = header;
  const padding = separator === "\t" ? undefined : paddingOf(outlineOf(header.raw, separator), separator);
  if (padding) remarks.assume("spaces beside separators are dropped, as in the header", `row ${header.number}`);
  const isQuoted = /"\w+"/.test(header.raw);
  const rows: Cells[] = [];
  for (const { number } of above) remarks.assume("rows above the header are skipped", `row ${number}`);
  // The parser builds an error for each row that differs in width from its first, which is slow.
  const broken = eachRow(text, header.start, { delimiter: separator, padding }, (row, raw) => {
    onParsed(rows.length);
    checkHeap(rows.length);
    const mayHaveEmptyText = !isQuoted && raw.includes('""') && row.cells.includes("");
    rows.push(mayHaveEmptyText ? { ...row, emptyTexts: emptyTextsIn(raw, separator) } : row);
  });
  // Without a header, it may be no CSV at all, and the first row shows that best.
  const hasHeader = header.score > 0;
  return broken && (hasHeader || rows.length === 0) ? broken : { separator, hasHeader, rows, above };
}

function headerIn(text: string, separators: readonly string[], names: FieldNames): Header {
  let best: Header = {
    number: 0,
    raw: "",
    separator: separators[0] ?? ",",
    score: 0,
    start: TOP,
    above: [],
  };
  for (const separator of separators) {
    const above: Cells[] = [];
    // Without `ltrim`, a quote after padding would not protect the separators in its cell.
    eachRow(text, TOP, { delimiter: separator, relax_quotes: true, ltrim: true }, (row, raw, start) => {
      if (above.length > IMPORT_TITLE_ROWS_MAX) return;
      const titles = row.cells.map((cell) => textIn(roughlyUnpadded(cell)));
      // A close match counts twice, so that a title such as "Name:" loses to a header.
      const close = new Set(titles.flatMap((title) => names.find(title) ?? [])).size;
      const score = close + new Set(names.match(titles).values()).size;
      if (score > best.score || (score === best.score && row.number < best.number))
        best = { number: row.number, raw, separator, score, start, above: [...above] };
      above.push({ ...row, cells: row.cells.map(roughlyUnpadded) });
    });
  }
  return best;
}

/** Before padding, the parser leaves the outer quotes in the cell. Those within are already single. */
function roughlyUnpadded(cell: string): string {
  return cell.replace(/^"(.*)" +$/s, "$1");
}

/** The parser's `cast` could tell, but makes it several times slower. */
function emptyTextsIn(raw: string, separator: string): number[] {
  return outlineOf(raw, separator).flatMap((cell, column) => (cell.trim() === '""' ? [column] : []));
}

/** The cells of a row with their padding, and with an `x` for each quoted text that is not empty. */
function outlineOf(raw: string, separator: string): string[] {
  const unquoted = raw.replace(/"[^"]*"/g, (quoted) => (quoted === '""' ? quoted : "x"));
  return unquoted.replace(/[\r\n]/g, "").split(separator);
}

/** Visits the rows that are not empty, up to the first that is no CSV. */
function eachRow(
  text: string,
  from: Start,
  { padding, ...options }: Options & { readonly padding?: Padding | undefined },
  visit: (row: Cells, raw: string, start: Start) => void,
): BrokenRow | undefined {
  let start = from;
  const onRecord = (parsed: unknown, { bytes }: { readonly bytes: number }): null => {
    const { record: cells, raw } = parsed as { readonly record: string[]; readonly raw: string };
    const number = start.rows + 1;
    if (cells.some((cell) => cell.trim() !== "")) visit({ number, cells }, raw, start);
    start = { rows: number, bytes: from.bytes + bytes };
    return null;
  };
  try {
    const lineEnds = ["\r\n", "\n", "\r"];
    const bytes = Buffer.from(text).subarray(from.bytes);
    const rest = padding ? withoutPadding(bytes, padding) : bytes;
    parse(rest, { ...options, record_delimiter: lineEnds, relax_column_count: true, raw: true, on_record: onRecord });
    return undefined;
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    const what = error.code === "CSV_QUOTE_NOT_CLOSED" ? "a quote is never closed" : "a quote is within a cell";
    return { place: `row ${start.rows + 1}`, problem: `${what}: put the cell in quotes, and double each quote in it` };
  }
}
