import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { transform } from "../mutants/transform.ts";
import { gapsIn } from "./coverage.ts";
import { reportOf } from "./report.ts";

const PROGRAM = `
function called(number) {
  if (number > 1) return "large";
  return number + 1;
}
function uncalled() {
  return [1].map((number) => number);
}
called(1);`;

/** In a process of its own, because coverage discards all optimized code. */
const MEASURE = `
const session = new inspector.Session();
session.connect();
session.post("Profiler.enable");
session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
vm.runInThisContext(process.argv[1], "program");
session.post("Profiler.takePreciseCoverage", (_, { result }) =>
  console.log(JSON.stringify(result.find(({ url }) => url === "program").functions)));`;

test("the report has the functions and branches that did not run, and no planted bug", () => {
  const text = transform("a.ts", PROGRAM, [
    ["C1", "number + 1", "0"],
    ["C2", "if (number", "return 0;"],
  ])!;
  const gaps = gapsIn(text, JSON.parse(execFileSync(process.execPath, ["-e", MEASURE, text], { encoding: "utf8" })));
  const files = ["coordinator/core/election/vote", "coordinator/core/usage/sizes", "coordinator/shell/shell"];
  const reasons = [{ why: "only for operators", where: { "coordinator/core/usage/": ["uncalled"] } }];
  expect(reportOf(new Map(files.map((file) => [file, gaps])), reasons).split("\n")).toEqual([
    "Never reached: 2 functions and 1 branches",
    "    1  only for operators",
    "    2  have no reason in test/simulation/reach/reasons.ts",
    "coordinator/core/election/vote:3 called",
    '    return "large";',
    "coordinator/core/election/vote:6 uncalled",
  ]);
});
