// Follows the README of docs/examples/conduit: a copy of it, with the packed package installed.
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { installConduit, run } from "./conduit.ts";
import { ROOT } from "./terminal.ts";

let copy = "";

beforeAll(async () => void (copy = await installConduit(ROOT)), 600_000);

afterAll(() => fs.rmSync(copy, { recursive: true, force: true }));

test("it compiles, and its tests pass without a warning", async () => {
  const output = await run(copy, "npm", "test");
  expect(output).toMatch(/ pass [1-9]/);
  expect(output).not.toContain("Warning");
});

test("it keeps the rules of our linter", async () => {
  const rules = ["--type-aware", "--config", path.join(ROOT, ".oxlintrc.json")];
  const output = await run(ROOT, "npx", "oxlint", ...rules, "--format=json", `${copy}/src`, `${copy}/test`);
  expect(JSON.parse(output)).toMatchObject({ diagnostics: [], number_of_files: expect.toSatisfy(Boolean) });
});

test("its line for cron writes a backup", async () => {
  const write = 'import("holdfast/embedded").then(({ open }) => open("./data")).then((kv) => kv.put("a", "b"))';
  await run(copy, process.execPath, "--eval", write);
  await run(copy, "npm", "run", "--silent", "backup");
  expect(fs.readdirSync(path.join(copy, "backups"))).toContainEqual(expect.stringMatching(/whole\.ndjson$/));
});
