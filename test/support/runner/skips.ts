// A vitest reporter that names the skipped tests. Under HOLDFAST_NO_SKIPS=1, which `npm test` and
// `.ci/run` set, each of them fails the run.
//
// It prints to standard error, so that standard output ends with vitest's summary.
import type { Reporter, TestCase, TestModule, Vitest } from "vitest/node";

export class SkipReporter implements Reporter {
  /** That of `-t`. vitest also calls the tests skipped that it does not match. */
  #wanted: RegExp | undefined;

  onInit({ config }: Vitest): void {
    this.#wanted = config.testNamePattern;
  }

  onTestRunEnd(files: readonly TestModule[]): void {
    const isWanted = ({ fullName }: TestCase): boolean => this.#wanted?.test(fullName.replaceAll(" > ", " ")) ?? true;
    const tests = files.flatMap((file) => [...file.children.allTests("skipped")]);
    const skipped = new Set(tests.filter(isWanted).map(lineOf));
    for (const line of skipped) process.stderr.write(`skipped: ${line}\n`);
    if (skipped.size === 0 || process.env["HOLDFAST_NO_SKIPS"] !== "1") return;
    process.stderr.write("failed: this run must not skip tests. Install what they need in .ci/run\n");
    process.exitCode = 1;
  }
}

/** The tests of a suite that is skipped as a whole share one line. */
function lineOf(test: TestCase): string {
  const { parent } = test;
  const { fullName } = parent.type === "suite" && parent.state() === "skipped" ? parent : test;
  const result = test.result();
  const note = result.state === "skipped" && result.note !== undefined ? ` (${result.note})` : "";
  return `${test.module.relativeModuleId} > ${fullName}${note}`;
}
