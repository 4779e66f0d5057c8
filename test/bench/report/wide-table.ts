// The cells of the table of `--only wide`. They are times, because its rates range from a backup
// in seconds to a GET in microseconds.
import { rounded } from "./figure-text.ts";
import { OURS, type Row, type StoreFigures } from "./figures.ts";

export const WIDE_PREFIX = "wide: ";
export const WIDE_HEAD = ["time per call", "Holdfast", "etcd", "Redis", "times as long"];

/** Holdfast's time divided by that of the row's only peer. */
export function timesAsLong({ ratios }: Row): number {
  return 1 / (Object.values(ratios)[0]?.throughput ?? NaN);
}

export function wideLinesOf(rows: readonly Row[]): string[][] {
  return rows
    .filter(({ workload }) => workload.startsWith(WIDE_PREFIX))
    .map((row) => [
      row.workload.slice(WIDE_PREFIX.length),
      ...[OURS, "etcd", "redis"].map((name) => timeOf(row.stores[name])),
      rounded(timesAsLong(row), 2),
    ]);
}

function timeOf(figures: StoreFigures | undefined): string {
  if (figures === undefined) return "";
  const seconds = Number((1 / figures.opsPerSecond).toPrecision(2));
  if (seconds >= 1) return `${rounded(seconds, 2)} s`;
  return seconds >= 1e-3 ? `${rounded(seconds * 1e3, 2)} ms` : `${rounded(seconds * 1e6, 2)} µs`;
}
