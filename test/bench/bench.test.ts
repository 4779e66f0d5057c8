// Tests the comparison with Redis and etcd without a running store.
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { medianOf } from "./report/average.ts";
import { measureClients } from "./client-rounds.ts";
import { chartOf } from "./report/chart.ts";
import { regressions, type Report, rowOf } from "./report/figures.ts";
import { BASELINE } from "./flags.ts";
import type { RunFigures } from "./load/load-process.ts";
import { pageTablesOf } from "./report/page-tables.ts";
import { tableOf } from "./report/report-text.ts";
import { inBatches } from "./load/turn-batches.ts";
import { keyChooser, keyOf, workload } from "./load/workload.ts";

function run(operations: number, p99Ms = 1, nodes = 10): RunFigures {
  const cpu = { load: 5, coordinator: 10, nodes };
  return { operations, seconds: 2, p50Ms: 1, p99Ms, p999Ms: 1, maxMs: 1, errors: {}, cpu };
}

function report(ours: number, theirs: number): Report {
  const row = rowOf("put & get", { holdfast: [run(ours)], redis: [run(theirs)] });
  return { format: 1, machine: {}, versions: {}, rows: [row], singles: [{ name: "a start", value: 2, unit: "s" }] };
}

test("a median is the middle value, or the mean of the two middle values", () => {
  expect(medianOf([3, 1, 2])).toBe(2);
  expect(medianOf([4, 1, 3, 2])).toBe(2.5);
});

test("a row has the medians of its rounds, and each ratio is the median of the rounds' ratios", () => {
  const ours = [run(10, 1, 30), run(90, 6, 30), run(20, 4, 30)];
  const row = rowOf("put", { holdfast: ours, redis: [run(40, 8), run(45, 2), run(25, 8)] });
  expect(row.stores["holdfast"]).toMatchObject({ opsPerSecond: 10, p99Ms: 4, rounds: [5, 45, 10] });
  expect(row.ratios).toEqual({ redis: { throughput: 0.8, p99: 0.5, serverCpu: 2 } });
});

test("only a ratio that fell by more than a quarter is reported", () => {
  expect(regressions(report(80, 100), report(100, 100))).toEqual([]);
  expect(regressions(report(70, 100), report(100, 100))).toEqual(["put & get: 0.70 × redis, was 1.00 ×"]);
});

test("the table shows workloads, stores and ratios", () => {
  const table = tableOf(report(50, 100)).join("\n");
  expect(table).toMatch(/put & get +holdfast +25\.00/);
  expect(table).toMatch(/redis +50\.00 +0\.50/);
  expect(table).toContain("a start: 2.00 s");
});

test("large values are written before they are read, also if no other row is measured", async () => {
  const filled: number[][] = [];
  const load = {
    fill: async (_: unknown, keys: number, valueBytes: number) => void filled.push([keys, valueBytes]),
    measure: async () => run(1),
  };
  const target = { store: "holdfast", address: "127.0.0.1:1" } as const;
  const store = { name: "holdfast", version: "", target, http: null, roles: [], stop: async () => {} };
  const plan = { rounds: 0, measureMs: 0, note: () => {} };
  await measureClients({ only: "get 64 KB", quick: false }, { stores: [store], load }, plan);
  expect(filled).toEqual([
    [100_000, 100],
    [1_000, 65_536],
  ]);
});

test.each(["light", "dark"] as const)("the %s chart in the docs shows the committed report", async (theme) => {
  const baseline = JSON.parse(readFileSync(BASELINE, "utf8")) as Report;
  await expect(chartOf(baseline, theme)).toMatchFileSnapshot(`../../docs/images/benchmark-${theme}.svg`);
});

test("the tables in the docs show the committed report", () => {
  const tables = pageTablesOf(JSON.parse(readFileSync(BASELINE, "utf8")) as Report);
  const paragraphs = readFileSync("docs/performance.md", "utf8").split("\n\n");
  expect(tables).not.toEqual([]);
  expect(tables.filter((table) => !paragraphs.includes(table))).toEqual([]);
  expect(pageTablesOf(report(1, 1))).toEqual([]);
});

test("keys: Zipf prefers a few keys, and distinct keys never repeat", () => {
  const counts = (choice: "uniform" | "zipf" | "distinct"): Map<string, number> => {
    const next = keyChooser(workload("w", "put", 1, { choice, keys: 1_000 }), 1);
    const seen = new Map<string, number>();
    for (let n = 0; n < 20_000; n++) {
      const key = next();
      seen.set(key, (seen.get(key) ?? 0) + 1);
    }
    return seen;
  };
  const most = (seen: Map<string, number>): number => Math.max(...seen.values());
  for (const choice of ["uniform", "zipf"] as const)
    expect([...counts(choice).keys()].every((key) => key < keyOf(1_000))).toBe(true);
  expect(most(counts("uniform"))).toBeLessThan(60);
  expect(most(counts("zipf"))).toBeGreaterThan(1_000);
  expect(counts("distinct").size).toBe(20_000);
});

test("batches: what is asked in one turn is sent together, in groups that are not too large", async () => {
  const groups: (readonly number[])[] = [];
  const double = inBatches(async (numbers: readonly number[]) => {
    groups.push(numbers);
    return numbers.map((number) => 2 * number);
  }, 2);
  expect(await Promise.all([1, 2, 3].map(double))).toEqual([2, 4, 6]);
  expect(await double(4)).toBe(8);
  expect(groups).toEqual([[1, 2], [3], [4]]);
});
