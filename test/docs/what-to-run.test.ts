// The table "What to run for a folder" of test/README.md against the folders, tests, shapes and
// groups that exist.
//
// A row covers the folders below its own. Once one of those has a row, its siblings need one, too.
import { readdirSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { MUTANTS } from "../simulation/mutants/table.ts";
import { SHAPES } from "../simulation/scenarios/shapes.ts";
import { rowOf, ROWS } from "../support/runner/folders.ts";
import { GROUPS } from "../support/runner/tiers.ts";

const ROOT = path.join(import.meta.dirname, "../..");
const ADVICE = 'update the table "What to run for a folder" in test/README.md';
const SOURCE_ROOTS = ["coordinator", "deploy", "shared", "storage-node"];

const TESTS = readdirSync(path.join(ROOT, "test"), { recursive: true, encoding: "utf8" })
  .filter((name) => name.endsWith(".test.ts"))
  .map((name) => `test/${name}`);

/** The folder itself, and those below it that need a row. */
function needingRows(folder: string): string[] {
  if (!ROWS.some((row) => row.folder.startsWith(`${folder}/`))) return [folder];
  const children = readdirSync(path.join(ROOT, folder), { withFileTypes: true }).filter((entry) => entry.isDirectory());
  return [folder, ...children.flatMap(({ name }) => needingRows(`${folder}/${name}`))];
}

test("every source folder has one row, in the order of their names", () => {
  expect(
    ROWS.map(({ folder }) => folder),
    ADVICE,
  ).toEqual(SOURCE_ROOTS.flatMap(needingRows).toSorted());
});

test("every row has filters, and each selects a test", () => {
  expect(ROWS.filter(({ filters }) => filters.length === 0)).toEqual([]);
  const filters = ROWS.flatMap((row) => row.filters);
  expect(filters.filter((filter) => !TESTS.some((file) => file.includes(filter)))).toEqual([]);
});

test("every test in the mirror of the source folders is in a row", () => {
  const mirrored = TESTS.filter((file) => SOURCE_ROOTS.some((root) => file.startsWith(`test/${root}/`)));
  const filters = ROWS.flatMap((row) => row.filters);
  expect(
    mirrored.filter((file) => !filters.some((filter) => file.includes(filter))),
    ADVICE,
  ).toEqual([]);
});

test("every shape and group exists", () => {
  expect(ROWS.flatMap(({ shapes }) => shapes).filter((shape) => !(shape in SHAPES))).toEqual([]);
  expect(ROWS.flatMap(({ groups }) => groups).filter((group) => !(group in GROUPS))).toEqual([]);
});

test("a folder with a planted bug has the group that runs it", () => {
  const planted = Object.entries(MUTANTS).filter(([, rows]) => rows.some(([rule]) => /^[A-Z]\d/.test(rule)));
  expect(planted.length).toBeGreaterThan(100);
  expect(planted.map(([file]) => file).filter((file) => !rowOf(file)?.groups.includes("clusters"))).toEqual([]);
});
