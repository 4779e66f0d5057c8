// Follows the README of docs/examples/conduit: a copy of it, with the packed package installed.
import { execFile } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { buildProgram, programEnv } from "../support/processes/node-process.ts";
import { ROOT } from "./terminal.ts";

let copy = "";

async function run(cwd: string, command: string, ...args: string[]): Promise<string> {
  const { stdout, stderr } = await promisify(execFile)(command, args, { cwd, env: programEnv() }).catch(
    (error: Error & { stdout: string }) => expect.fail(`${error.message}${error.stdout}`),
  );
  return stdout + stderr;
}

beforeAll(async () => {
  buildProgram();
  copy = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-conduit-"));
  fs.cpSync(path.join(ROOT, "docs", "examples", "conduit"), copy, { recursive: true });
  await run(ROOT, "npm", "pack", "--ignore-scripts", "--pack-destination", copy);
  await run(copy, "npm", "install", "--prefer-offline", "--no-audit");
}, 600_000);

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
