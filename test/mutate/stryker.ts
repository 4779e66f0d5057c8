// Runs Stryker on a copy of the repository in a temporary folder. npm downloads Stryker once, and
// keeps it in its cache.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import os from "node:os";
import path from "node:path";
import type { Report } from "./listing.ts";
import type { Plan } from "./plan.ts";

const STRYKER = "10.3.0";
const { version: VITEST } = createRequire(import.meta.url)("vitest/package.json") as { version: string };
const PACKAGES = [`@stryker-mutator/core@${STRYKER}`, `@stryker-mutator/vitest-runner@${STRYKER}`, `vitest@${VITEST}`];
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/**
 * @param node The path of a Node.js that Stryker supports
 * @returns undefined if it has failed, and printed why, or was interrupted
 */
export async function runStryker(plan: Plan, root: string, node: string): Promise<Report | undefined> {
  const folder = mkdtempSync(path.join(os.tmpdir(), "mutate-"));
  const [config, report] = [path.join(folder, "stryker.json"), path.join(folder, "report.json")];
  try {
    writeFileSync(config, JSON.stringify(configOf(plan, folder, report)));
    const npm = ["exec", "--yes", "--prefer-offline", "--ignore-scripts", ...PACKAGES.map((one) => `--package=${one}`)];
    const env = {
      ...process.env,
      PATH: [path.dirname(node), process.env["PATH"]].join(path.delimiter),
      TMPDIR: folder, // a test that is killed leaves its files behind
      NODE_COMPILE_CACHE: path.join(folder, "compiled"),
      MUTATION_PLAN: JSON.stringify(plan),
    };
    if (!(await runAsGroup("npm", [...npm, "--", "stryker", "run", config], root, env))) return undefined;
    return JSON.parse(readFileSync(report, "utf8")) as Report;
  } finally {
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** It has no `testFiles`, with which Stryker activates a mutant only after its module has loaded. */
function configOf({ targets }: Plan, folder: string, report: string): object {
  return {
    mutate: targets,
    testRunner: "vitest",
    plugins: ["@stryker-mutator/vitest-runner"],
    vitest: { configFile: "test/mutate/vitest.config.ts", related: false, pool: "forks" },
    concurrency: Math.max(1, os.availableParallelism() - 1),
    // In addition to 1.5 times what the mutant's tests take without it.
    timeoutMS: 15_000,
    dryRunTimeoutMinutes: 30,
    tempDirName: folder,
    ignorePatterns: ["/data"],
    // Otherwise Stryker rewrites all sources, and reads tsconfig.json with an API of TypeScript 5.
    disableTypeChecks: false,
    tsconfigFile: "none",
    reporters: ["progress", "json"],
    jsonReporter: { fileName: report },
    logLevel: "warn",
    warnings: { slow: false },
  };
}

/** Stryker exits on a signal without ending its workers, and a mutant may keep one in a loop. */
async function runAsGroup(command: string, args: string[], cwd: string, env: NodeJS.ProcessEnv): Promise<boolean> {
  const child = spawn(command, args, { cwd, env, detached: true, stdio: ["ignore", process.stderr, process.stderr] });
  const killGroup = (): void => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, "SIGKILL");
    } catch {
      // All have ended.
    }
  };
  for (const signal of SIGNALS) process.on(signal, killGroup);
  await once(child, "exit").finally(killGroup);
  return child.exitCode === 0;
}
