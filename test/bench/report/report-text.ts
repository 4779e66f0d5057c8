// Prints the report as tables for the terminal.
import { countsTableOf } from "./counts-text.ts";
import { cpuText, errorsText, inColumns, short } from "./figure-text.ts";
import type { Report, Row, Single } from "./figures.ts";
import { serverMicros } from "./figures.ts";
import { greedyTableOf } from "./greedy-text.ts";
import { growthTableOf } from "./growth-text.ts";

const HEAD = [
  "workload",
  "store",
  "ops/s",
  "×",
  "p50 ms",
  "p99 ms",
  "p99 ×",
  "server µs/op",
  "µs ×",
  "CPU µs/op (by role)",
];

/** One line per workload and store. Ratios are in the line of the peer. */
export function tableOf(report: Report): string[] {
  const rows = inColumns([HEAD, ...report.rows.flatMap(linesOf)], (column) => column < 2 || column === HEAD.length - 1);
  const singles = report.singles.map(singleText);
  const blocks = [
    report.rows.length > 0 ? rows : [],
    countsTableOf(report.rows),
    growthTableOf(report.growth ?? []),
    greedyTableOf(report.greedy ?? []),
    singles,
  ];
  return blocks.filter((block) => block.length > 0).flatMap((block, index) => (index === 0 ? block : ["", ...block]));
}

export function singleText({ name, value, unit, note }: Single): string {
  return `${name}: ${short(value)} ${unit}${note ? ` (${note})` : ""}`;
}

function linesOf(row: Row): string[][] {
  return Object.entries(row.stores).map(([name, figures], index) => {
    const ratio = row.ratios[name];
    return [
      index === 0 ? row.workload : "",
      name,
      short(figures.opsPerSecond),
      ratio ? ratio.throughput.toFixed(2) : "",
      figures.p50Ms.toFixed(2),
      figures.p99Ms.toFixed(2),
      ratio ? ratio.p99.toFixed(2) : "",
      serverMicros(figures.cpuMicros).toFixed(1),
      ratio ? ratio.serverCpu.toFixed(2) : "",
      cpuText(figures) + errorsText(figures),
    ];
  });
}
