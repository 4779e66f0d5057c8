import fs from "node:fs";
import vm from "node:vm";
import { describe, expect, test } from "vitest";
import { PAGE_BYTES, PART_KEYS, SLOTS } from "../../../shared/limits.ts";
import { ALWAYS, type Mutant } from "./row.ts";
import { simulateParts, simulateSlots, simulateThresholds, switchOff } from "./switches.ts";
import { MUTANTS } from "./table.ts";
import { transform } from "./transform.ts";

const ROOT = new URL("../../../", import.meta.url);

function read(file: string): string {
  return fs.readFileSync(new URL(file, ROOT), "utf8");
}

describe("the table", () => {
  test.each(Object.keys(MUTANTS))("fits %s, and its compiled form, which has no switch", (file) => {
    const compiled = read(`dist/${file.replace(/\.ts$/, ".js")}`);
    expect(compiled).not.toMatch(/holdfastDisabledRules|export let/);
    for (const code of [read(file), compiled]) expect(transform(file, code)).not.toBe(code);
  });

  test("changes only files that cite the rule", () => {
    const uncited = Object.entries(MUTANTS).flatMap(([file, mutants]) =>
      mutants
        .map(([rule]) => rule.replace(/-.*/, ""))
        .filter((rule) => rule !== ALWAYS && !new RegExp(String.raw`\b${rule}\b`).test(read(file)))
        .map((rule) => `${file}: ${rule}`),
    );
    expect(uncited).toEqual([]);
  });

  test("lets tests set constants, and restore them", () => {
    simulateSlots(8);
    simulateParts(3);
    expect([SLOTS, PART_KEYS]).toEqual([8, 3]);
    simulateSlots();
    simulateParts();
    expect([SLOTS, PART_KEYS]).toEqual([4096, 1024]);
  });

  test("lets runs lower thresholds, and refuses a name that it lacks", () => {
    simulateThresholds({ "shared/limits.ts PAGE_BYTES": 1 });
    expect(PAGE_BYTES).toBe(1);
    simulateThresholds();
    expect(PAGE_BYTES).toBe(192 * 1024);
    expect(() => simulateThresholds({ PAGE_BYTES: 1 })).toThrow("is no threshold");
  });
});

describe("the transform", () => {
  const CODE = "(() => {\n  let sum = 1;\n  sum += 2 *\n    3;\n  return sum + 1;\n})()";
  const ROWS: readonly Mutant[] = [
    ["outer", "2 * 3", "10"],
    ["inner", "2 * <<3>>", "1 + 3"],
    ["before", "return sum", "sum = 0;"],
  ];

  test.each([
    [[], 8],
    [["outer"], 12],
    [["inner"], 10],
    [["before"], 1],
  ])("plants only the bugs of %j, and keeps the lines", (rules, result) => {
    const code = transform("a.ts", CODE, ROWS) ?? "";
    switchOff(rules);
    expect(vm.runInThisContext(code)).toBe(result);
    expect(code.split("\n")).toHaveLength(CODE.split("\n").length);
  });

  test.each([
    ["total", /a\.ts has `total` 0 times, and the row "C5" in .*mutants\/ .* quote the code/],
    ["sum", /a\.ts has `sum` 3 times, .* add context/],
  ])("refuses the text %s, and says what to do", (text, message) => {
    expect(() => transform("a.ts", CODE, [["C5", text, "0"]])).toThrow(message);
  });
});
