// The built package under the fake timers of real test runners. program.cjs is the generator.
import { execFile } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { LONG } from "../../support/long.ts";
import { copyPackage } from "../package-copy.ts";
import { PACKAGES } from "../packages.ts";
import { SEED } from "../../support/seed.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const TIMEOUT_MS = LONG ? 900_000 : 300_000;
const JEST = path.join(PACKAGES, "jest/bin/jest.js");
const NEWEST_VITEST = path.resolve(PACKAGES, "vitest/vitest.mjs"); // only ../newest/ installs it
const VITEST = fs.existsSync(NEWEST_VITEST) ? NEWEST_VITEST : path.join(ROOT, "node_modules/vitest/vitest.mjs");
const run = promisify(execFile);

let project = "";

beforeAll(async () => {
  project = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-runners-")));
  fs.cpSync(import.meta.dirname, project, { recursive: true, filter: (file) => !file.endsWith(".ts") });
  fs.writeFileSync(path.join(project, "package.json"), "{}");
  const installed = path.join(project, "node_modules/holdfast");
  await copyPackage(installed);
  fs.symlinkSync(path.join(ROOT, "node_modules"), path.join(installed, "node_modules"));
  for (const source of [path.join(ROOT, "node_modules/fast-check"), path.dirname(VITEST)])
    fs.symlinkSync(source, path.join(project, "node_modules", path.basename(source)));
});
afterAll(() => fs.rmSync(project, { recursive: true, force: true }));

/** Resolves with the output if the runner has succeeded and ended by itself. */
async function outputOf(args: readonly string[], isEarly: boolean): Promise<string> {
  const { PATH, HOLDFAST_LONG } = process.env;
  const env = { PATH, HOLDFAST_LONG, NO_COLOR: "1", SEED: String(SEED), EARLY: isEarly ? "1" : "" };
  const options = { cwd: project, env, timeout: TIMEOUT_MS };
  const { stdout, stderr } = await run(process.execPath, args, options).catch((error: Error & { stdout: string }) => {
    throw new Error(`SEED=${SEED}: ${error.message}\n${error.stdout}`);
  });
  return stdout + stderr;
}

/** Fakes that come early are also removed and installed again, so that case covers most. */
const MOMENTS = [["before", true] as const, ...(LONG ? [["after", false] as const] : [])];

test.each(MOMENTS)("node:test, with fakes from %s the library has loaded", async (_when, isEarly) => {
  expect(await outputOf(["--test-reporter=tap", "node.mjs"], isEarly)).toContain("# pass 1");
});

test.each(MOMENTS)("Vitest, with fakes from %s the library has loaded", async (_when, isEarly) => {
  fs.copyFileSync(path.join(project, "vitest.mjs"), path.join(project, "vitest.test.mjs"));
  const args = [VITEST, "run", `--testTimeout=${TIMEOUT_MS}`];
  expect(await outputOf(args, isEarly)).toMatch(/Tests +1 passed/);
});

test.skipIf(!fs.existsSync(JEST)).each(MOMENTS)(
  "Jest, with fakes from %s the library has loaded",
  async (_when, isEarly) => {
    const config = {
      testMatch: ["<rootDir>/jest.cjs"],
      transform: {},
      cacheDirectory: path.join(project, "cache"),
      testTimeout: TIMEOUT_MS,
      fakeTimers: { enableGlobally: isEarly },
    };
    const args = [JEST, "--runInBand", "--no-watchman", `--config=${JSON.stringify(config)}`];
    expect(await outputOf(args, isEarly)).toMatch(/Tests: +3 passed/);
  },
);

test("Sinon, which also fakes `node:perf_hooks`", async ({ skip }) => {
  const sinon = path.join(PACKAGES, "@sinonjs/fake-timers");
  if (!fs.existsSync(sinon)) skip("test/clients/install brings it, with Jest");
  expect(await outputOf(["sinon.cjs", sinon], true)).toBe("passed\n");
});
