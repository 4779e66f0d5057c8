// Tests the parts of the benchmark that need no running store.
import path from "node:path";
import { expect, test } from "vitest";
import {
  withLimit,
  regressions,
  mustBeZero,
  quantileOf,
  type GreedyFigure,
  type GrowthRow,
  type Report,
} from "./report/figures.ts";
import { BASELINE, parseFlags } from "./flags.ts";
import { stepsOf } from "./growth-plan.ts";
import { growthTableOf } from "./report/growth-text.ts";
import { tableOf } from "./report/report-text.ts";
import { dueMs, dueWithin } from "./load/schedule.ts";

test("flags: defaults are filled in, and values that make no sense are refused", () => {
  expect(parseFlags([])).toMatchObject({ only: "", rounds: 4, seconds: 3, kills: 20, quick: false });
  expect(parseFlags(["--quick"])).toMatchObject({ rounds: 2, seconds: 1 });
  expect(parseFlags(["--rounds", "3"])).toMatchObject({ rounds: 4 });
  expect(parseFlags(["--only", "greedy", "--against", "other"])).toMatchObject({
    seconds: 8,
    rounds: 4,
    against: path.resolve("other"),
  });
  expect(parseFlags(["--check", "--quick"])).toMatchObject({ check: BASELINE, quick: true });
  expect(parseFlags(["--keys", "10000,100000", "--nodes", "3"])).toMatchObject({
    growth: { keys: [10_000, 100_000], nodes: [3], values: [100, 1_024, 65_536] },
  });
  for (const wrong of [["--keys", "10k"], ["--nodes", ""], ["--kills", "0"], ["--seconds", "-1"], ["--nothing"]])
    expect(parseFlags(wrong), wrong.join(" ")).toBeTypeOf("string");
});

test("schedule: an operation is due at its time and not earlier, at any rate", () => {
  expect([dueWithin(-1, 10), dueWithin(0, 10), dueWithin(99, 10), dueWithin(100, 10)]).toEqual([0, 1, 1, 2]);
  for (const rate of [0.3, 7, 999.9, 12_345.6]) {
    for (const index of [0, 1, 2, 99, 12_345]) {
      expect(dueWithin(dueMs(index, rate), rate), `${index} at ${rate}`).toBe(index + 1);
      if (index > 0) expect(dueWithin(dueMs(index, rate) - 0.001, rate), `before ${index} at ${rate}`).toBe(index);
    }
  }
});

test("growth: one axis changes at a time, and steps with large values have fewer keys", () => {
  const usual = { keys: 100_000, nodes: 3, valueBytes: 100 };
  const axes = { keys: [10_000, 100_000], nodes: [1, 3], values: [100, 65_536] };
  expect(stepsOf(axes)).toEqual([
    usual,
    { ...usual, keys: 10_000 },
    { ...usual, nodes: 1 },
    { ...usual, keys: 2_048, valueBytes: 65_536 },
  ]);
  expect(stepsOf({ keys: [500], nodes: [1], values: [10] })).toEqual([{ keys: 500, nodes: 1, valueBytes: 10 }]);
});

function growthRow(keys: number, micros: number): GrowthRow {
  const cpuMicros = { load: 1, nodes: micros - 1 };
  const latencies = { p50Ms: 1, p99Ms: 2, p999Ms: 3, maxMs: 4 };
  const figures = { opsPerSecond: 1_000, ...latencies, cpuMicros, errors: {}, rounds: [1_000] };
  return { keys, nodes: 3, valueBytes: 100, work: "get", residentMiB: 80, figures };
}

test("growth: the table compares the CPU of each step with the first step", () => {
  const growth = [growthRow(100_000, 10), growthRow(1_000_000, 15)];
  expect(growthTableOf(growth)[3]).toMatch(
    /^get +1000000 +3 +100 +1000 +1\.00 +2\.00 +80 +1\.50 +load 1\.0 · nodes 14\.0$/,
  );
  const report: Report = { format: 1, machine: {}, versions: {}, rows: [], singles: [] };
  expect(tableOf({ ...report, growth })).toEqual(growthTableOf(growth));
  expect(tableOf(report)).toEqual([]);
  expect(regressions({ ...report, growth }, report)).toEqual([]);
});

test("greedy clients: the table shows builds side by side and marks missed limits", () => {
  const figure = (store: string, value: number): GreedyFigure => ({
    load: "large puts",
    store,
    name: "p99 ms",
    value,
    atMost: 250,
  });
  const greedy = [figure("holdfast", 12), figure("other build", 1_999), { ...figure("holdfast", 0), name: "failed" }];
  const table = tableOf({ format: 1, machine: {}, versions: {}, rows: [], singles: [], greedy });
  expect(table[2]).toMatch(/^large puts +p99 ms +12 +1999 ! +≤ 250$/);
  expect(table[3]).toMatch(/^ +failed +0 +≤ 250$/);
});

test("a missed limit is only noted, but a count that must be zero fails the run", () => {
  const slow = withLimit({ name: "p99", value: 60, unit: "ms" }, 50);
  expect([slow.note, slow.broken]).toEqual(["OVER the limit of 50 ms", undefined]);
  expect(withLimit({ name: "p99", value: 50, unit: "ms" }, 50).note).toBe("within the limit of 50 ms");
  expect([mustBeZero("lost", 1, "writes").broken, mustBeZero("lost", 0, "writes").broken]).toEqual([true, undefined]);
  expect(quantileOf([3, 1, 2], 0.5)).toBe(2);
  expect(quantileOf([3, 1, 2], 0.99)).toBe(3);
});
