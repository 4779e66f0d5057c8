import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { folder, useOwnFolders } from "../processes/own-folder.ts";

const CONFIG = `
  import { SkipReporter } from ${JSON.stringify(path.join(import.meta.dirname, "skips.ts"))};
  export default { test: { globals: true, reporters: [new SkipReporter()] } };`;
const TESTS = `
  describe("a store", () => {
    test("opens", () => {});
    test("closes", () => {});
  });
  test.skip("needs a tool", () => {});`;
const SKIPPED = "skipped: store.test.mjs > needs a tool";

useOwnFolders();

test.each([
  ["a skip fails a strict run", "1", [], { status: 1, lines: [SKIPPED] }],
  ["another run only names it", "", [], { status: 0, lines: [SKIPPED] }],
  ["what -t leaves out is no skip", "1", ["-t", "store opens"], { status: 0, lines: [] }],
  ["a skip that -t selects is one", "1", ["-t", "tool"], { status: 1, lines: [SKIPPED] }],
])("%s", (_name, noSkips, args, expected) => {
  writeFileSync(path.join(folder, "vitest.config.mjs"), CONFIG);
  writeFileSync(path.join(folder, "store.test.mjs"), TESTS);
  const vitest = path.join(import.meta.dirname, "../../../node_modules/vitest/vitest.mjs");
  const options = { cwd: folder, env: { HOLDFAST_NO_SKIPS: noSkips }, encoding: "utf8" } as const;
  const { status, stderr } = spawnSync(process.execPath, [vitest, "run", ...args], options);
  const lines = stderr.split("\n").filter((line) => line.startsWith("skipped:"));
  expect({ status, lines }, stderr).toEqual(expected);
});
