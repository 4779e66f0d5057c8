// Lists the survivors in Stryker's JSON report, and the score.

/** Both count from 1. */
interface Position {
  readonly line: number;
  readonly column: number;
}

export interface Mutant {
  readonly status: string;
  readonly replacement: string;
  /** The end is exclusive. */
  readonly location: { readonly start: Position; readonly end: Position };
}

export interface Report {
  readonly files: Readonly<Record<string, { readonly source: string; readonly mutants: readonly Mutant[] }>>;
}

const CODE_COLUMNS = 76;
/** A `RuntimeError` is a failure outside of a test, such as an unhandled rejection. */
const KILLED = ["Killed", "Timeout", "RuntimeError"];

export function listingOf({ files }: Report): { readonly lines: readonly string[]; readonly survivors: number } {
  const lines: string[] = [];
  let survivors = 0;
  for (const [file, { source, mutants }] of Object.entries(files)) {
    const alive = mutants.filter(({ status }) => !KILLED.includes(status)).toSorted(byPosition);
    lines.push(...alive.flatMap((mutant) => linesOf(mutant, file, source)));
    survivors += alive.length;
  }
  const all = Object.values(files).flatMap(({ mutants }) => mutants);
  const timeouts = all.filter(({ status }) => status === "Timeout").length;
  const score = `${all.length - survivors} of ${all.length} mutants killed`;
  lines.push(timeouts === 0 ? score : `${score}, ${timeouts} of them by a timeout`);
  return { lines, survivors };
}

function byPosition({ location: { start: one } }: Mutant, { location: { start: other } }: Mutant): number {
  return one.line - other.line || one.column - other.column;
}

function linesOf({ status, replacement, location: { start, end } }: Mutant, file: string, source: string): string[] {
  const lines = source.split("\n");
  const offsetOf = ({ line, column }: Position): number =>
    lines.slice(0, line - 1).reduce((sum, { length }) => sum + length + 1, column - 1);
  return [
    `${file}:${start.line}:${start.column}${status === "NoCoverage" ? " (not reached)" : ""}`,
    `  - ${oneLine(source.slice(offsetOf(start), offsetOf(end)))}`,
    `  + ${oneLine(replacement)}`,
  ];
}

function oneLine(code: string): string {
  const line = code.replaceAll(/\s+/g, " ");
  return line.length > CODE_COLUMNS ? `${line.slice(0, CODE_COLUMNS - 1)}…` : line;
}
