// Reads the table "What to run for a folder" of test/README.md.
import { readFileSync } from "node:fs";

export interface Row {
  readonly folder: string;
  /** Parts of the paths of its nearest tests. */
  readonly filters: readonly string[];
  readonly shapes: readonly string[];
  readonly groups: readonly string[];
}

export const ROWS = readRows();

/** The closest row. The table is sorted, so that is the last one above the file. */
export function rowOf(file: string): Row | undefined {
  return ROWS.findLast(({ folder }) => file.startsWith(`${folder}/`));
}

function readRows(): Row[] {
  const sections = readFileSync(new URL("../../README.md", import.meta.url), "utf8").split("\n## ");
  const section = sections.find((text) => text.startsWith("What to run for a folder\n")) ?? "";
  const lines = section.split("\n").filter((line) => line.startsWith("| `"));
  return lines.map((line) => {
    const cells = line.split("|").slice(1);
    const [[folder = ""] = [], filters = [], shapes = [], groups = []] = cells.map(wordsOf);
    return { folder, filters, shapes, groups };
  });
}

function wordsOf(cell: string): string[] {
  return cell.match(/[^\s`]+/g) ?? [];
}
