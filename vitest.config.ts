// Each test file is in one of five projects. `npm test` runs the first two, and `npm run test:all`
// the others (test/support/runner/suites.ts has the rule).
// - `quick-in-process` tests need only the processor, and fail if they start a process.
// - `quick-smoke` tests start Holdfast's own processes. Their PATH has no other program.
// - `timed` tests run real processes under load and measure pauses. They run only two files at a
//   time, so that no other test slows them down.
// - `own-process` tests take a census of the heap, so no other file may have used it.
// - In `other`, tests that mostly wait for processes run together with those that compute.
// Elsewhere a process runs many files, because loading the program takes longer than most tests.
// `npm run test:long` has stricter time limits, so it runs only one `timed` file at a time.
import os from "node:os";
import path from "node:path";
import { defineConfig, type TestProjectInlineConfiguration, type ViteUserConfig } from "vitest/config";
import { transform } from "./test/simulation/mutants/transform.ts";
import { LongestFirst } from "./test/support/runner/sequencer.ts";
import { SkipReporter } from "./test/support/runner/skips.ts";
import { readTests, suitesOf, varyingInLongRuns } from "./test/support/runner/suites.ts";

const long = process.env["HOLDFAST_LONG"] === "1";
const TIMED = long
  ? /^test\/(?:cluster\/failover\/(?:standby|kill|topology|etcd|chaos|starved)|cluster\/import-redis\/sources|cluster\/text|cluster\/memory\/budgets|applications\/tokens|clients\/failover)\.test\.ts$/
  : /^test\/cluster\/failover\/(?:standby|kill|topology|etcd|chaos)\.test\.ts$/;
const OWN_PROCESS = /^test\/cluster\/memory\/churn\.test\.ts$/;
const SETUP = "test/support/runner/setup.ts";
const cores = os.availableParallelism();
/** More workers would only wait for a few long files. */
const WORKERS_MAX = 8;

/** With `extends`, vitest would run this file, and read all tests, again for each project. */
function project(name: string, include: string[], options: ViteUserConfig["test"]): TestProjectInlineConfiguration {
  return {
    plugins: [
      {
        name: "mutants",
        enforce: "pre",
        transform: (code, id) => transform(path.relative(import.meta.dirname, id), code),
      },
    ],
    test: {
      name,
      include,
      environment: "node",
      pool: "forks",
      isolate: false,
      passWithNoTests: true, // some files have only long tests
      setupFiles: [SETUP],
      maxWorkers: Math.min(WORKERS_MAX, cores + 1),
      sequence: { groupOrder: 2 },
      // Only tests that hang should reach these limits. A busy machine can be ten times slower than
      // an idle one.
      testTimeout: long ? 1_800_000 : 420_000,
      hookTimeout: 420_000,
      expect: { poll: { timeout: 60_000 } },
      ...options,
    },
  };
}

function projects(mode: string): TestProjectInlineConfiguration[] {
  const files = readTests(import.meta.dirname);
  const { inProcess, smoke, rest } = suitesOf(mode === "varying" ? varyingInLongRuns(files) : files);
  const timed = rest.filter((file) => TIMED.test(file));
  const ownProcess = rest.filter((file) => OWN_PROCESS.test(file));
  const other = rest.filter((file) => !TIMED.test(file) && !OWN_PROCESS.test(file));
  return [
    project("quick-in-process", inProcess, { setupFiles: [SETUP, "test/support/runner/no-processes.ts"] }),
    project("quick-smoke", smoke, { env: { PATH: "" } }),
    project("timed", timed, { maxWorkers: long ? 1 : 2, sequence: { groupOrder: 1 } }),
    project("own-process", ownProcess, { isolate: true }),
    project("other", other, {}),
  ];
}

export default defineConfig(({ mode }) => ({
  test: {
    passWithNoTests: true,
    reporters: [new SkipReporter(), "default"],
    sequence: { sequencer: LongestFirst },
    projects: projects(mode),
  },
}));
