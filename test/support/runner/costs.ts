// A vitest reporter that prints the most expensive files of a run, by the CPU time that setup.ts has
// recorded. Real time would mostly show which files have shared a core.
//
// It prints to standard error, so that standard output ends with vitest's summary.
import { existsSync, readFileSync } from "node:fs";
import type { Reporter, TestModule } from "vitest/node";

declare module "vitest" {
  interface TaskMeta {
    cpuSeconds?: number;
  }
}

const FILES_SHOWN = 10;
const STAT = "/proc/self/stat";
const TICKS_PER_SECOND = 100;

/** Of this process, and on Linux also of its children that have ended. */
export function cpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  const afterName = existsSync(STAT) ? readFileSync(STAT, "utf8").replace(/^.*\) /s, "") : "";
  const [childrenUser = 0, childrenSystem = 0] = afterName.split(" ").slice(13, 15).map(Number);
  return (user + system) / 1e6 + (childrenUser + childrenSystem) / TICKS_PER_SECOND;
}

export class CostReporter implements Reporter {
  onTestRunEnd(files: readonly TestModule[]): void {
    if (files.length < 2) return;
    const costs = files.map((file) => ({ name: file.relativeModuleId, seconds: file.meta().cpuSeconds ?? 0 }));
    const total = costs.reduce((sum, { seconds }) => sum + seconds, 0);
    process.stderr.write(`\nThe most expensive files, of ${total.toFixed(1)} s of CPU time:\n`);
    for (const { name, seconds } of costs.toSorted((a, b) => b.seconds - a.seconds).slice(0, FILES_SHOWN))
      process.stderr.write(`${seconds.toFixed(1).padStart(7)} s  ${name}\n`);
  }
}
