// The parts of `npm run mutate` that need no Stryker.
import path from "node:path";
import { describe, expect, test } from "vitest";
import { listingOf, type Mutant } from "./listing.ts";
import { planOf } from "./plan.ts";

const ROOT = path.join(import.meta.dirname, "../..");
const FILE = "storage-node/engine/prefix-filters.ts";
const TESTS = Object.entries({
  "shared/errors.test.ts": "",
  "storage-node/engine/engine.slow.test.ts": 'import "../../../storage-node/engine/prefix-filters.ts";',
  "storage-node/engine/wal/wal.test.ts": "",
  "storage-node/engine/damage.slow.test.ts": "",
  "storage-node/engine/prefix-filters.slow.test.ts": "",
  "storage-node/engine/kills.test.ts": 'import "node:child_process";',
  "storage-node/engine/helper.ts": "",
}).map(([name, text]) => ({ path: `test/${name}`, text }));

describe("the plan", () => {
  test("takes files, ranges and single lines", () => {
    const args = [`./${FILE}:3-9`, `${path.join(ROOT, FILE)}:12`, "shared/errors.ts"];
    expect(planOf(args, ROOT, TESTS)).toMatchObject({
      targets: [`${FILE}:3-9`, `${FILE}:12-12`, "shared/errors.ts"],
      files: [FILE, "shared/errors.ts"],
    });
  });

  test("has the row's tests without processes: the file's own first, and slow ones that import it last", () => {
    expect(planOf([FILE], ROOT, TESTS).tests).toEqual([
      "test/storage-node/engine/prefix-filters.slow.test.ts",
      "test/storage-node/engine/wal/wal.test.ts",
      "test/storage-node/engine/engine.slow.test.ts",
    ]);
  });

  test.each([
    [[], "name at least one source file"],
    [["--all"], "--all is not a file"],
    [["shared"], "shared is not a file"],
    [[FILE, "shared/absent.ts"], "shared/absent.ts is not a file"],
    [["test/tidy.test.ts"], "is not a TypeScript file of a source folder"],
    [["shared/bootstrap/start.mjs"], "is not a TypeScript file of a source folder"],
    [[`${FILE}:3-`], "is neither <file> nor <file>:<from>-<to>"],
    [[`${FILE}:0-3`], "is not a range within lines 1-"],
    [[`${FILE}:9-3`], "is not a range within lines 1-"],
    [[`${FILE}:3-9000`], "is not a range within lines 1-"],
    [["coordinator/main.ts"], "has no nearest test"],
  ])("is refused for %j", (args, message) => {
    expect(() => planOf(args, ROOT, TESTS)).toThrow(message);
  });
});

describe("the listing", () => {
  const source = "if (a < b) {\n  run();\n}\n";
  const CONDITION = { start: { line: 1, column: 5 }, end: { line: 1, column: 10 } };
  const BLOCK = { start: { line: 1, column: 12 }, end: { line: 3, column: 2 } };
  const mutant = (status: string, replacement = "", location = CONDITION): Mutant => ({
    status,
    replacement,
    location,
  });
  const listed = (...mutants: Mutant[]) => listingOf({ files: { "a.ts": { source, mutants } } });

  test("shows each survivor's change in the order of the source, and then the score", () => {
    const killed = ["Killed", "Timeout", "RuntimeError"].map((status) => mutant(status));
    expect(listed(mutant("NoCoverage", "{}", BLOCK), mutant("Survived", "a <= b"), ...killed)).toEqual({
      survivors: 2,
      lines: [
        "a.ts:1:5",
        "  - a < b",
        "  + a <= b",
        "a.ts:1:12 (not reached)",
        "  - { run(); }",
        "  + {}",
        "3 of 5 mutants killed, 1 of them by a timeout",
      ],
    });
  });

  test("has only the score if all were killed", () => {
    expect(listed(mutant("Killed"))).toEqual({ survivors: 0, lines: ["1 of 1 mutants killed"] });
  });

  test("cuts code at 80 columns", () => {
    expect(listed(mutant("Survived", "x".repeat(200))).lines[2]).toBe(`  + ${"x".repeat(75)}…`);
  });
});
