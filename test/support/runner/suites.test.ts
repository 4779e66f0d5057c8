// The rule that divides the test files between `npm test` and `npm run test:all`.
import { execFileSync, spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { suitesOf, varyingInLongRuns } from "./suites.ts";
import { TIERS } from "./tiers.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const VITEST = "node_modules/vitest/vitest.mjs";

test("vitest finds each test file in exactly one tier", () => {
  const filesOf = (mode: string): string[] => {
    const args = [VITEST, "list", "--filesOnly", "--json", `--mode=${mode}`];
    const listed = JSON.parse(execFileSync(process.execPath, args, { cwd: ROOT, encoding: "utf8" }));
    return (listed as { file: string }[]).map(({ file }) => path.relative(ROOT, file));
  };
  const [quick = [], ...later] = TIERS.map(filesOf);
  const rest = later.flat();
  expect(filesOf("rest").toSorted()).toEqual(rest.toSorted());
  const files = readdirSync(path.join(ROOT, "test"), { recursive: true, encoding: "utf8" })
    .filter((name) => /\.test\.\w+$/.test(name) && !name.includes("node_modules"))
    .map((name) => `test/${name}`);
  expect([...quick, ...rest].toSorted()).toEqual(files.toSorted());
  expect(quick).toEqual(expect.arrayContaining(["test/tidy.test.ts", "test/smoke/ports.test.ts"]));
  // One import of a file that starts processes would move all tests of REST.
  expect(rest.filter((file) => file.includes("/coordinator/http/") && !file.includes(".slow."))).toEqual([
    "test/coordinator/http/auth/tls.test.ts",
  ]);
});

test("a file that is slow, or can start a process or skip a test, is left to test:all, unless it is a smoke test", () => {
  const texts = {
    "test/starter.ts": 'import { spawn } from "node:child_process";',
    "test/between.ts": 'import "./starter.ts";',
    "test/plain.test.ts": '// test.skipIf(x)\nreader.skip(1, "skip()");',
    "test/starts.test.ts": 'import "./between.ts";',
    "test/browser.test.ts": 'await import("playwright-core");',
    "test/skip-if.test.ts": "describe.skipIf(!hasRedis)(name, body);",
    "test/run-if.test.ts": "test.runIf(isLinux)(name, body);",
    "test/skips.test.ts": "test(name, ({ skip }) => skip(!isLinux));",
    "test/computes.slow.test.ts": "",
    "test/smoke/port.test.ts": 'import "../starter.ts";',
  };
  expect(suitesOf(Object.entries(texts).map(([file, text]) => ({ path: file, text })))).toEqual({
    inProcess: ["test/plain.test.ts"],
    smoke: ["test/smoke/port.test.ts"],
    slow: ["test/computes.slow.test.ts"],
    withProcesses: ["starts", "browser", "skip-if", "run-if", "skips"].map((name) => `test/${name}.test.ts`),
  });
});

test("test:long leaves out the tests that would only repeat their usual run", () => {
  const texts = {
    "test/between.ts": 'import "./support/long.ts";',
    "test/long.test.ts": 'import "./between.ts";',
    "test/random.test.ts": 'import fc from "fast-check";',
    "test/same.test.ts": 'import { test } from "vitest";',
  };
  const files = varyingInLongRuns(Object.entries(texts).map(([file, text]) => ({ path: file, text })));
  expect(suitesOf(files).inProcess).toEqual(["test/long.test.ts", "test/random.test.ts"]);
});

test.for([
  ["a file", ["support/record-result", "no-such-file"], "no test matches no-such-file"],
  ["a name", ["support/record-result", "-t", "no such name"], "no test ran"],
] as const)("a filter for %s that matches no test fails the run", ([, filters, message]) => {
  const env = { ...process.env, HOLDFAST_NO_SKIPS: undefined };
  const { status, stderr } = spawnSync(process.execPath, [VITEST, "run", ...filters], {
    cwd: ROOT,
    env,
    encoding: "utf8",
  });
  expect(stderr).toContain(`failed: ${message}`);
  expect(status).toBe(1);
});
