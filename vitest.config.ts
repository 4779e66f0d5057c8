// There are three kinds of tests:
// - `timed` tests run real processes under load and measure pauses. They run first, only two files
//   at a time, so that no other test slows them down.
// - Tests in `cluster/` and `console/` run real processes that mostly wait.
// - All other tests need only the processor. They run together with those that wait.
// A process runs many files, because loading the program takes longer than most tests.
// `npm run test:long` has stricter time limits, so it runs only one file with processes at a time.
// `npm run test:fast` leaves out all files that can start a process, and the slowest ones.
import os from "node:os";
import path from "node:path";
import { defineConfig } from "vitest/config";
import { transform } from "./test/simulation/mutants/transform.ts";
import { filesWithProcesses } from "./test/support/runner/process-files.ts";
import { LongestFirst } from "./test/support/runner/sequencer.ts";
import { SkipReporter } from "./test/support/runner/skips.ts";

const TIMED = ["standby", "kill", "topology", "etcd", "chaos"].map((name) => `test/cluster/failover/${name}.test.ts`);
const PROCESSES = ["test/cluster/**/*.test.ts", "test/console/**/*.test.ts"];
/** These files would double the time of `npm run test:fast`. */
const SLOW = [
  "test/simulation/{simulation,mutation,steps,watch}.test.ts",
  "test/simulation/checkers/linearizability-random.test.ts",
  "test/storage-node/engine/power-cut.test.ts",
  "test/storage-node/engine/directory/full-disk.test.ts",
];
const long = process.env["HOLDFAST_LONG"] === "1";
const fast = process.env["HOLDFAST_FAST"] === "1";
const cores = os.availableParallelism();
/** More workers would only wait for a few long files. */
const WORKERS_MAX = 8;

export default defineConfig({
  plugins: [
    {
      name: "mutants",
      enforce: "pre",
      transform: (code, id) => transform(path.relative(import.meta.dirname, id), code),
    },
  ],
  test: {
    environment: "node",
    pool: "forks",
    isolate: false,
    exclude: fast ? [...filesWithProcesses(import.meta.dirname), ...SLOW] : [],
    setupFiles: ["test/support/runner/reset-mutants.ts", ...(fast ? ["test/support/runner/no-processes.ts"] : [])],
    passWithNoTests: true, // some files have only long tests
    reporters: [new SkipReporter(), "default"],
    sequence: { sequencer: LongestFirst },
    // Only tests that hang should reach these limits. A busy machine can be ten times slower than
    // an idle one.
    testTimeout: long ? 1_800_000 : 420_000,
    hookTimeout: 420_000,
    expect: { poll: { timeout: 60_000 } },
    projects: [
      {
        extends: true,
        test: {
          name: "timed",
          include: long ? PROCESSES : TIMED,
          maxWorkers: long ? 1 : 2,
          sequence: { groupOrder: 1 },
        },
      },
      {
        extends: true,
        test: {
          name: "other",
          include: ["test/**/*.test.ts"],
          exclude: long ? PROCESSES : TIMED,
          maxWorkers: long ? cores : Math.min(WORKERS_MAX, cores + 1),
          sequence: { groupOrder: 2 },
        },
      },
    ],
  },
});
