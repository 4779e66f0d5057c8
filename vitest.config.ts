// Each test file is in one of four projects, by what it needs (test/support/runner/suites.ts).
// `--mode` selects tiers (test/support/runner/tiers.ts), as in `--mode=gate,disks`.
// - `quick-in-process` tests need only the processor, and fail if they start a process.
// - `quick-smoke` tests start Holdfast's own processes. Their PATH has no other program.
// - `slow` tests compute for long. Projects begin in the order of their names, so none of these
//   is left to run alone at the end.
// - `with-processes` tests start processes, or need tools.
// A process runs many files, because loading the program takes longer than most tests.
import os from "node:os";
import { defineConfig, type TestProjectInlineConfiguration, type ViteUserConfig } from "vitest/config";
import { CostReporter } from "./test/support/runner/costs.ts";
import { FilterReporter } from "./test/support/runner/filters.ts";
import { checkNumbers } from "./test/support/runner/numbers.ts";
import { SkipReporter } from "./test/support/runner/skips.ts";
import { StallReporter } from "./test/support/runner/stalls.ts";
import { readTests, suitesOf, varyingInLongRuns, withFewSlots } from "./test/support/runner/suites.ts";
import { tierOf, tiersOfMode } from "./test/support/runner/tiers.ts";

checkNumbers(process.env);

const long = process.env["HOLDFAST_LONG"] === "1";
export const SETUP = "test/support/runner/setup.ts";
const LOADER = new URL("test/support/runner/loader/register.mjs", import.meta.url).href;
const cores = os.availableParallelism();
/** More workers would only wait for a few long files. */
const WORKERS_MAX = 8;
/**
 * Many short tests in one process keep V8 collecting and recompiling. These flags make both
 * cheaper.
 */
const SHORT_TEST_FLAGS = [
  "--min-semi-space-size=64",
  "--max-semi-space-size=64",
  "--no-flush-bytecode",
  "--no-turbo-inlining",
];

/** With `extends`, vitest would run this file, and read all tests, again for each project. */
export function project(
  name: string,
  include: string[],
  options: ViteUserConfig["test"],
): TestProjectInlineConfiguration {
  return {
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
      experimental: { viteModuleRunner: false, nodeLoader: false },
      ...options,
      execArgv: ["--import", LOADER, ...(options?.execArgv ?? [])],
    },
  };
}

function projects(mode: string): TestProjectInlineConfiguration[] {
  const files = readTests(import.meta.dirname);
  const suites = suitesOf(mode === "varying" ? varyingInLongRuns(files) : files);
  const tiers = tiersOfMode(mode);
  const selected = (suite: readonly string[]): string[] => suite.filter((file) => tiers.includes(tierOf(file, suites)));
  const provide = { filesWithFewSlots: long ? [] : withFewSlots(files) };
  return [
    project("quick-in-process", selected(suites.inProcess), {
      setupFiles: [SETUP, "test/support/runner/no-processes.ts"],
      execArgv: SHORT_TEST_FLAGS,
      provide,
    }),
    project("quick-smoke", selected(suites.smoke), { env: { PATH: "" } }),
    project("slow", selected(suites.slow), { provide }),
    project("with-processes", selected(suites.withProcesses), {}),
  ];
}

export default defineConfig(({ mode }) => ({
  test: {
    passWithNoTests: true,
    reporters: [
      ...(process.env["STALLS"] === "1" ? [new StallReporter()] : []),
      new CostReporter(),
      new SkipReporter(),
      new FilterReporter(),
      "default",
    ],
    projects: projects(mode),
  },
}));
