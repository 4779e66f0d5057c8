// Shows records as a table that fits the terminal. Ids stay whole, because the next command needs
// one. Other cells are cut, and the columns for which no space is left are named below.
import { ownField } from "../../../shared/client/collections/values/trees.ts";
import type { Fields } from "../../../shared/json.ts";
import type { ShellContext } from "../command.ts";
import { jsonText, safeText, tableLines } from "../text.ts";

const GAP = 2;
/** A column that is cut to less says too little. */
const WIDTH_MIN = 16;

interface Column {
  /** The title is the first. */
  readonly cells: readonly string[];
  readonly wanted: number;
  width: number;
}

export function recordTable(
  records: readonly Fields[],
  { columns: screen, style }: Pick<ShellContext, "columns" | "style">,
): string[] {
  const names = [...new Set(["id", ...records.flatMap((record) => Object.keys(record))])];
  const columns: Column[] = [];
  let free = screen + GAP;
  for (const name of names) {
    const values = [name, ...records.map((record) => ownField(record, name))];
    const cells = values.map((value) => cut(cellText(value), screen));
    const wanted = Math.max(1, ...cells.map(widthOf));
    const width = name === "id" ? wanted : Math.min(wanted, WIDTH_MIN);
    if (width + GAP > free) break;
    columns.push({ cells, wanted, width });
    free -= width + GAP;
  }
  // The narrowest first, so that most columns are whole.
  for (const column of columns.toSorted((one, other) => one.wanted - other.wanted)) {
    const added = Math.min(free, column.wanted - column.width);
    column.width += added;
    free -= added;
  }
  const row = (place: number): string[] => columns.map(({ cells, width }) => cut(cells[place] ?? "", width));
  const rows = records.map((_, place) => row(place + 1));
  const hidden = names.slice(columns.length).map(safeText).join(", ");
  return [...tableLines(row(0), rows, style), ...(hidden ? [style.dim(cut(`Not shown: ${hidden}`, screen))] : [])];
}

function cellText(value: unknown): string {
  if (value === undefined) return "";
  if (value instanceof Date) return value.toJSON(); // from a schema
  return typeof value === "string" ? safeText(value) : jsonText(value);
}

/** Cuts text to a number of the terminal's columns. */
export function cut(text: string, width: number): string {
  if (text.length <= width && widthOf(text) <= width) return text;
  let [kept, used] = ["", 0];
  for (const character of text) {
    used += widthOf(character);
    if (used >= width) break;
    kept += character;
  }
  return `${kept}…`;
}

/** Never too small: what may be Asian script or an emoji counts twice, as a surrogate pair does. */
function widthOf(text: string): number {
  return text.length + (text.match(/[©®\u1100-\u11ff\u2030-\ud7ff\uf900-\uffff]/g)?.length ?? 0);
}
