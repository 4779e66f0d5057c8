// A vitest reporter that fails a run in which a filter has selected nothing.
//
// vitest itself has to pass a file without tests, because some have only long ones. And it ignores
// a filter that matches nothing, as long as another one matches.
import { parseCLI, type Reporter, type TestModule, type Vitest } from "vitest/node";

export class FilterReporter implements Reporter {
  #vitest: Vitest | undefined;

  onInit(vitest: Vitest): void {
    this.#vitest = vitest;
  }

  async onTestRunEnd(files: readonly TestModule[]): Promise<void> {
    const vitest = this.#vitest;
    if (!vitest || vitest.config.watch || files.some((file) => !file.ok())) return;
    const withTests = new Set(files.filter(({ children }) => children.size > 0).map(({ moduleId }) => moduleId));
    for (const filter of parseCLI(["vitest", ...process.argv.slice(2)]).filter) {
      const matching = await vitest.globTestSpecifications([filter]);
      if (matching.some(({ moduleId }) => withTests.has(moduleId))) continue;
      fail(`no test matches ${filter}${matching.length > 0 ? ". Try npm run test:long" : ""}`);
    }
    if (!files.some(({ children }) => [...children.allTests("passed")].length > 0)) fail("no test ran");
  }
}

function fail(text: string): void {
  process.stderr.write(`failed: ${text}\n`);
  process.exitCode = 1;
}
