// The tables of docs/performance.md, in Markdown. This file says which figure of a report belongs
// in which cell.
import { GUEST_ROWS, PREFIXES, ROWS } from "../collections/rows.ts";
import { rounded } from "./figure-text.ts";
import { OURS, type Report, type Row, type StoreFigures } from "./figures.ts";
import { WIDE_HEAD, wideLinesOf } from "./wide-table.ts";

type Cell = (figures: StoreFigures, row: Row) => string;

interface Table {
  readonly title: string;
  /** Of the workloads of all its lines. */
  readonly prefix?: string;
  readonly columns: readonly (readonly [heading: string, store: string, cell?: Cell])[];
  /** A text is both. A cell is a rate, unless its line or its column has another. */
  readonly lines: readonly (string | readonly [label: string, workload: string, cell?: Cell])[];
}

const rate: Cell = ({ opsPerSecond }) => rounded(opsPerSecond, 3);
const median: Cell = ({ p50Ms }) => `${rounded(p50Ms, 2)} ms`;
const p99: Cell = ({ p99Ms }) => `${rounded(p99Ms, 2)} ms`;

function cpuOf(role: string): Cell {
  return ({ cpuMicros }) => rounded(cpuMicros[role] ?? 0, 2);
}

function besidePeer(heading: string, peer: string): Table["columns"] {
  return [
    [heading, peer],
    ["ratio", peer, (_, { ratios }) => rounded(ratios[peer]?.throughput ?? 0, 2)],
  ];
}

const COLLECTION_LINES = Object.values(ROWS).map(({ label }) => label);
const HOLDFAST = ["Holdfast", OURS] as const;
const OPEN = ["`open`", OURS] as const;
const ETCD = ["etcd", "etcd"] as const;
const REDIS = ["Redis", "redis"] as const;
const SQLITE = ["SQLite", "sqlite"] as const;
const TUNED_SQLITE = ["SQLite, tuned", "tuned sqlite"] as const;
const MOSTLY_GETS = ["95 % gets and 5 % puts, 64 in flight", "mixed 95/5 Zipf, 64 in flight"] as const;

const TABLES: readonly Table[] = [
  {
    title: "operations per second",
    columns: [HOLDFAST, ETCD, ["etcd, batched", "etcd, batched"], REDIS, ["Redis, batched", "redis, batched"]],
    lines: [
      "put, 1 in flight",
      "put, 64 in flight",
      "put, 256 in flight",
      "put, 1024 in flight",
      "put 1 KB, 256 in flight",
      "put 64 KB, 64 in flight",
      "get, 1 in flight",
      "get, 64 in flight",
      "get, 256 in flight",
      "get, 1024 in flight",
      "get 64 KB, 64 in flight",
      MOSTLY_GETS,
      ["increment of one key, 50 in flight", "increment one key, 50 callers"],
    ],
  },
  {
    title: "HTTP requests per second",
    columns: [HOLDFAST, ETCD, ["p99 of Holdfast", OURS, p99], ["p99 of etcd", "etcd", p99]],
    lines: [
      ["put, 64 connections", "HTTP put, 64 connections"],
      ["get, 64 connections", "HTTP get, 64 connections"],
    ],
  },
  {
    title: "calls per second",
    prefix: "everyday: ",
    columns: [OPEN, TUNED_SQLITE],
    lines: [
      "get",
      "scan of 20",
      "scan of 1,000",
      ["scan of 20, then `getMany`", "scan of 20, then getMany"],
      "count of 1,000",
      "put",
      "read-modify-write in a transaction",
      "commit of four keys",
    ],
  },
  {
    title: "other loads, per second",
    columns: [OPEN, SQLITE, ["SQLite, batched", "sqlite, batched"]],
    lines: [
      ["put, 64 in flight", "embedded: put, 64 in flight"],
      ["BullMQ's jobs added, 1 in flight", "embedded: jobs added, 1 at once"],
      ["BullMQ's jobs finished, 1 in flight", "embedded: jobs finished, 1 at once"],
      ["get by a second process, 1 in flight", "shared: second process, get, 1 in flight"],
      ["put by a second process, 1 in flight", "shared: second process, put, 1 in flight"],
    ],
  },
  {
    title: "in a collection, per second",
    prefix: PREFIXES.open,
    columns: [OPEN, ...besidePeer("Drizzle", "drizzle"), ["Drizzle, batched", "batched"]],
    lines: COLLECTION_LINES.filter((label) => label !== ROWS.busyFind.label),
  },
  {
    title: "in a shared store, per second",
    prefix: PREFIXES.guest,
    columns: [["a guest", OURS], ...besidePeer("Drizzle", "drizzle")],
    lines: GUEST_ROWS.map((row) => ROWS[row].label),
  },
  {
    title: "on three nodes, per second",
    prefix: PREFIXES.cluster,
    columns: [HOLDFAST, ...besidePeer("MongoDB", "mongodb"), ["MongoDB, batched", "batched"]],
    lines: COLLECTION_LINES,
  },
  {
    title: "commands per second",
    columns: [HOLDFAST, REDIS],
    lines: [
      ...["set", "get", "incr"].flatMap((name): Table["lines"] => [
        [name.toUpperCase(), `redis-benchmark ${name}, pipeline 1`],
        [`${name.toUpperCase()}, pipelines of 16`, `redis-benchmark ${name}, pipeline 16`],
      ]),
      ["PUBLISH, from 50 publishers to 10 subscribers", "50 publishers, 10 subscribers"],
      ["PUBLISH, one at a time", "one message at a time"],
    ],
  },
  {
    title: "jobs per second",
    columns: [HOLDFAST, ["PostgreSQL", "postgres"], REDIS],
    lines: [
      ["added, 50 in flight", "jobs added, 50 at once"],
      ["finished, 50 in flight", "jobs finished, 50 at once"],
      ["added, 1 in flight", "jobs added, 1 at once"],
      ["finished, 1 in flight", "jobs finished, 1 at once"],
      ["from `add` until an idle worker starts the job", "from add to start", median],
    ],
  },
  {
    title: "one stream",
    prefix: "stream: ",
    columns: [HOLDFAST, REDIS],
    lines: [
      ["adds per second, 64 in flight", "add, 64 in flight"],
      ["their p99", "add, 64 in flight", p99],
      ["adds per second, four processes with 64 each", "add, 4 processes with 64 each"],
      ["an add, with pauses of up to 10 ms between adds", "add with pauses, 1 process", median],
      [
        "a commit of an order, a job and a message, with such pauses",
        "order, job and message with pauses, 1 process",
        median,
      ],
      ["from `add` to an idle reader", "from add to an idle reader", median],
      ["old messages read per second", "read 100000 old messages"],
    ],
  },
  {
    title: "CPU time per operation, in µs",
    columns: [
      ["leader", OURS, cpuOf("coordinator")],
      ["three nodes together", OURS, cpuOf("nodes")],
      ["client", OURS, cpuOf("load")],
    ],
    lines: ["put, 1 in flight", "put, 64 in flight", "get, 64 in flight", MOSTLY_GETS],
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
    const [label, workload, ofLine = rate] = typeof line === "string" ? ([line, line] as const) : line;
    const row = rows.find((each) => each.workload === prefix + workload);
    if (!row) return undefined;
    const { stores } = row;
    body.push([label, ...columns.map(([, store, cell = ofLine]) => (stores[store] ? cell(stores[store], row) : ""))]);
  }
  return filledTable([title, ...columns.map(([heading]) => heading)], body);
}

/** @returns undefined if a column is empty */
function filledTable(head: readonly string[], body: readonly (readonly string[])[]): string | undefined {
  if (head.some((_, column) => body.every((cells) => cells[column] === ""))) return undefined;
  const text = (cells: readonly string[]): string => `| ${cells.join(" | ")} |`.replaceAll("  ", " ");
  return [text(head), `|---|${"--:|".repeat(head.length - 1)}`, ...body.map(text)].join("\n");
}
