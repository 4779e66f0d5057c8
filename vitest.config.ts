// Each test file is in one of four projects. `npm test` runs the first two, and `npm run test:all`
// the others (test/support/runner/suites.ts has the rule).
// - `quick-in-process` tests need only the processor, and fail if they start a process.
// - `quick-smoke` tests start Holdfast's own processes. Their PATH has no other program.
// - `slow` tests compute for long. Projects begin in the order of their names, so none of these
//   is left to run alone at the end.
// - `with-processes` tests start processes, or need tools.
// A process runs many files, because loading the program takes longer than most tests.
import os from "node:os";
import path from "node:path";
import { defineConfig, type TestProjectInlineConfiguration, type ViteUserConfig } from "vitest/config";
import { transform } from "./test/simulation/mutants/transform.ts";
import { FilterReporter } from "./test/support/runner/filters.ts";
import { SkipReporter } from "./test/support/runner/skips.ts";
import { readTests, suitesOf, varyingInLongRuns } from "./test/support/runner/suites.ts";

const long = process.env["HOLDFAST_LONG"] === "1";
const SETUP = "test/support/runner/setup.ts";
const cores = os.availableParallelism();
/** More workers would only wait for a few long files. */
const WORKERS_MAX = 8;
/**
 * Many short tests in one process keep V8 collecting and recompiling. These flags make both
 * cheaper. The other projects, and all real servers, run with the flags that users have.
 */
const SHORT_TEST_FLAGS = [
  "--min-semi-space-size=64",
  "--max-semi-space-size=64",
  "--no-flush-bytecode",
  "--no-turbo-inlining",
];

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
      // Only tests that hang should reach these limits.
      testTimeout: long ? 1_800_000 : 420_000,
      hookTimeout: 420_000,
      expect: { poll: { timeout: 60_000 } },
      ...options,
    },
  };
}

function projects(mode: string): TestProjectInlineConfiguration[] {
  const files = readTests(import.meta.dirname);
  const { inProcess, smoke, slow, withProcesses } = suitesOf(mode === "varying" ? varyingInLongRuns(files) : files);
  return [
    project("quick-in-process", inProcess, {
      setupFiles: [SETUP, "test/support/runner/no-processes.ts"],
      execArgv: SHORT_TEST_FLAGS,
    }),
    project("quick-smoke", smoke, { env: { PATH: "" } }),
    project("slow", slow, {}),
    project("with-processes", withProcesses, {}),
  ];
}

export default defineConfig(({ mode }) => ({
  test: {
    passWithNoTests: true,
    reporters: [new SkipReporter(), new FilterReporter(), "default"],
    projects: projects(mode),
  },
}));
