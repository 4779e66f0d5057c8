// Runs BullMQ's test files with vitest, one at a time, against a cluster in this process. The tests
// run in a child process, so their fake timers do not reach the cluster.
import path from "node:path";
import { fileURLToPath } from "node:url";
import { type Reporter, startVitest, type TestCase, type TestModule } from "vitest/node";
import { startCluster } from "../support/test-cluster.ts";
import { testFilesIn } from "./download.ts";
import type { Result } from "./verdict.ts";

/** For tests without a limit of their own. Only one that hangs should reach it. */
const TEST_MS_MAX = 30_000;
/** Many of the tests measure time, and fail on a busy machine. */
const RETRIES = 2;
const MARKS = { passed: ".", failed: "x", skipped: "-" };

export interface Selection {
  /** Parts of file names. Empty for all files. */
  readonly files: string[];
  /** For the names of tests */
  readonly pattern: RegExp | undefined;
}

/** @param folder From `download` */
export async function runSuite(folder: string, { files, pattern }: Selection): Promise<Result[]> {
  await using cluster = await startCluster();
  const progress = new Progress();
  const vitest = await startVitest("test", files, {
    config: false,
    watch: false,
    root: folder,
    include: testFilesIn(folder),
    ...(pattern === undefined ? {} : { testNamePattern: pattern }),
    // The tests import BullMQ's sources. The published package has the same modules.
    alias: [{ find: /^(?:\.\.\/)+src\b/, replacement: path.join(folder, "node_modules", "bullmq", "dist", "cjs") }],
    server: { deps: { external: [/\/dist\/shared\//] } },
    setupFiles: [fileURLToPath(new URL("setup.js", import.meta.url))],
    env: {
      HOLDFAST_SUITE_FOLDER: folder,
      HOLDFAST_SUITE_ADDRESS: cluster.addresses.join(","),
      BULLMQ_TEST_BACKEND: "postgres", // skips the tests of a shared Redis connection
    },
    maxWorkers: 1,
    testTimeout: TEST_MS_MAX,
    hookTimeout: TEST_MS_MAX,
    retry: RETRIES,
    reporters: [progress],
  });
  await vitest.close();
  return progress.results;
}

/** Prints a line for each file, with a mark for each test, and collects the results. */
class Progress implements Reporter {
  readonly results: Result[] = [];
  #files = 0;
  #started = 0;

  onTestRunStart(files: readonly unknown[]): void {
    this.#files = files.length;
  }

  onTestModuleQueued(file: TestModule): void {
    process.stderr.write(`\n[${++this.#started}/${this.#files}] ${nameOf(file)} `);
  }

  onTestCaseResult(test: TestCase): void {
    const { state } = test.result();
    if (state !== "pending") process.stderr.write(MARKS[state]);
  }

  onTestRunEnd(files: readonly TestModule[], unhandled: readonly { message: string }[]): void {
    process.stderr.write("\n\n");
    for (const file of files) {
      for (const test of file.children.allTests()) this.results.push(resultOf(test));
      // A file that does not load, or a hook of a whole suite that fails, belongs to no test.
      for (const suite of [file, ...file.children.allSuites()])
        for (const { message } of suite.errors()) this.#fail(nameOf(file), message);
    }
    for (const { message } of unhandled) this.#fail(`unhandled error > ${message}`, message);
  }

  #fail(name: string, error: string): void {
    this.results.push({ name, state: "failed", error });
  }
}

function resultOf(test: TestCase): Result {
  const name = `${nameOf(test.module)} > ${test.fullName}`;
  const { state, errors } = test.result();
  if (state === "pending") return { name, state: "failed", error: "the test did not finish" };
  const last = errors?.at(-1);
  const place = last?.stacks?.find(({ file }) => file === test.module.moduleId);
  return { name, state, error: place ? `${last?.message}\nat ${place.file}:${place.line}` : last?.message };
}

function nameOf(file: TestModule): string {
  return path.basename(file.moduleId, ".test.ts");
}
