// The tables of docs/performance.md, in Markdown. This file says which figure of a report belongs
// in which cell.
import { PREFIXES, ROWS } from "../collections/rows.ts";
import { rounded } from "./figure-text.ts";
import { OURS, type Report, type StoreFigures } from "./figures.ts";
import { WIDE_HEAD, wideLinesOf } from "./wide-table.ts";

type Cell = (figures: StoreFigures) => string;

interface Table {
  readonly title: string;
  /** Of the workloads of all its lines. */
  readonly prefix?: string;
  readonly columns: readonly (readonly [heading: string, store: string])[];
  /** A text is both. A cell is a rate, unless its line has another. */
  readonly lines: readonly (string | readonly [label: string, workload: string, cell?: Cell])[];
}

const rate: Cell = ({ opsPerSecond }) => rounded(opsPerSecond, 3);
const median: Cell = ({ p50Ms }) => `${rounded(p50Ms, 2)} ms`;

const COLLECTION_LINES = [ROWS.get, ROWS.find, ROWS.page, ROWS.insert, ROWS.load].map(({ label }) => label);
const HOLDFAST = ["Holdfast", OURS] as const;
const REDIS = ["Redis", "redis"] as const;

const TABLES: readonly Table[] = [
  {
    title: "operations per second",
    columns: [
      HOLDFAST,
      ["etcd", "etcd"],
      ["etcd, batched", "etcd, batched"],
      REDIS,
      ["Redis, batched", "redis, batched"],
    ],
    lines: [
      "put, 1 in flight",
      "put, 64 in flight",
      "put, 256 in flight",
      "get, 1 in flight",
      "get, 64 in flight",
      "get, 256 in flight",
      ["95 % gets and 5 % puts, 64 in flight", "mixed 95/5 Zipf, 64 in flight"],
    ],
  },
  {
    title: "in a collection, per second",
    prefix: PREFIXES.open,
    columns: [
      ["`open`", OURS],
      ["Drizzle", "drizzle"],
    ],
    lines: COLLECTION_LINES,
  },
  {
    title: "on three nodes, per second",
    prefix: PREFIXES.cluster,
    columns: [HOLDFAST, ["MongoDB", "mongodb"]],
    lines: COLLECTION_LINES,
  },
  {
    title: "jobs per second",
    columns: [HOLDFAST, ["PostgreSQL", "postgres"], REDIS],
    lines: [
      ["added, 50 in flight", "jobs added, 50 at once"],
      ["finished, 50 in flight", "jobs finished, 50 at once"],
      ["finished, 1 in flight", "jobs finished, 1 at once"],
    ],
  },
  {
    title: "one stream",
    prefix: "stream: ",
    columns: [HOLDFAST, REDIS],
    lines: [
      ["adds per second, 64 in flight", "add, 64 in flight"],
      ["from `add` to an idle reader", "from add to an idle reader", median],
    ],
  },
];

/** Only the tables for which the report has a figure in every line and every column. */
export function pageTablesOf(report: Report): string[] {
  const tables = [
    ...TABLES.map((table) => markdownOf(table, report)),
    filledTable(WIDE_HEAD, wideLinesOf(report.rows)),
  ];
  return tables.filter((table) => table !== undefined);
}

function markdownOf({ title, prefix = "", columns, lines }: Table, { rows }: Report): string | undefined {
  const body: string[][] = [];
  for (const line of lines) {
    const [label, workload, cell = rate] = typeof line === "string" ? ([line, line] as const) : line;
    const row = rows.find((each) => each.workload === prefix + workload);
    if (!row) return undefined;
    const { stores } = row;
    body.push([label, ...columns.map(([, store]) => (stores[store] ? cell(stores[store]) : ""))]);
  }
  return filledTable([title, ...columns.map(([heading]) => heading)], body);
}

/** @returns undefined if a column is empty */
function filledTable(head: readonly string[], body: readonly (readonly string[])[]): string | undefined {
  if (head.some((_, column) => body.every((cells) => cells[column] === ""))) return undefined;
  const text = (cells: readonly string[]): string => `| ${cells.join(" | ")} |`.replaceAll("  ", " ");
  return [text(head), `|---|${"--:|".repeat(head.length - 1)}`, ...body.map(text)].join("\n");
}
