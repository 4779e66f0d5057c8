import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { judge, parseKnownFailures, type Result } from "./verdict.ts";

const KNOWN = parseKnownFailures("# A header.\n\n# Needs\n# Redis.\nqueue > a\nqueue > b\n");
const passed = (name: string): Result => ({ name, state: "passed" });
const failed = (name: string): Result => ({ name, state: "failed", error: "expected 1" });

test("known failures are counted by reason, and those that pass are named", () => {
  expect(judge([failed("queue > a"), passed("queue > b")], KNOWN)).toEqual({
    isClean: true,
    lines: [
      "1 known: Needs Redis.",
      "Passed, although it is a known failure: queue > b",
      "2 tests: 1 passed, 0 skipped, 1 known failures, 0 new failures",
    ],
  });
});

test("a new failure fails the run, and is shown with its error", () => {
  const { isClean, lines } = judge([passed("queue > c"), failed("queue > d")], KNOWN);
  expect(isClean).toBe(false);
  expect(lines.slice(0, 2)).toEqual(["NEW FAILURE: queue > d", "    expected 1"]);
});

test("a run fails if no test has run", () => {
  expect(judge([{ name: "queue > c", state: "skipped" }], KNOWN).isClean).toBe(false);
});

test("every known failure has a reason", () => {
  expect(() => parseKnownFailures("# Needs Redis.\nqueue > a\n\nqueue > b\n")).toThrow('"queue > b" has no reason');
  const listed = readFileSync(new URL("known-failures.txt", import.meta.url), "utf8");
  expect(parseKnownFailures(listed).size).toBeGreaterThan(0);
});
