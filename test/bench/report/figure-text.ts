// Formats figures for the terminal: numbers with few digits, and aligned columns.
import type { StoreFigures } from "./figures.ts";

/** Three or four digits, and thousands as `12.3 k`. */
export function short(value: number): string {
  if (value >= 10_000) return `${(value / 1_000).toFixed(1)} k`;
  return value >= 100 ? value.toFixed(0) : value.toFixed(2);
}

/** With so many significant digits, and commas between the thousands. */
export function rounded(value: number, digits: number): string {
  return value.toLocaleString("en-US", { maximumSignificantDigits: digits });
}

export function cpuText({ cpuMicros }: StoreFigures): string {
  return Object.entries(cpuMicros)
    .map(([role, micros]) => `${role} ${micros.toFixed(1)}`)
    .join(" · ");
}

export function errorsText({ errors }: StoreFigures): string {
  const text = Object.entries(errors).map(([code, count]) => `${count} × ${code}`);
  return text.length === 0 ? "" : ` · errors: ${text.join(", ")}`;
}

/**
 * @param lines The first one is the header, which gets underlined.
 * @param isText Selects the left-aligned columns.
 */
export function inColumns(lines: readonly (readonly string[])[], isText: (column: number) => boolean): string[] {
  const widths = (lines[0] ?? []).map((_, column) => Math.max(...lines.map((line) => (line[column] ?? "").length)));
  const pad = (cell: string, column: number): string =>
    isText(column) ? cell.padEnd(widths[column] ?? 0) : cell.padStart(widths[column] ?? 0);
  const [head = "", ...text] = lines.map((line) => line.map(pad).join("  ").trimEnd());
  return [head, "-".repeat(head.length), ...text];
}
