// Downloads BullMQ's tests with git, and the packages that they import with npm, into a cache
// folder outside the project.
//
// Nothing of BullMQ is compiled: its tests run on the package that it has published. No Redis
// client is installed, so a test cannot reach a Redis that happens to run on this machine.
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync } from "node:fs";
import { renameSync, rmSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";

/** What the tests import, apart from BullMQ and vitest. BullMQ's manifest has the versions. */
const TEST_PACKAGES = ["moment", "progress", "rrule", "sinon"];
/** The test files that are meant for every backend clean up with this helper. */
const ANY_BACKEND = "utils/cleanup-queue";
const COMMAND_MS_MAX = 600_000;

export interface Suite {
  /** URL or folder of a git repository */
  readonly source: string;
  /** The tag of the tests, such as `v6.2.0` */
  readonly tag: string;
  /** The version of the package that they run on */
  readonly version: string;
}

/** Returns the folder of the suite. It appears atomically, so one that exists is complete. */
export function download(suite: Suite): string {
  const cache = path.join(process.env["XDG_CACHE_HOME"] || path.join(os.homedir(), ".cache"), "holdfast-bullmq");
  const folder = path.join(cache, `${suite.tag}-on-${suite.version}`);
  if (existsSync(folder)) return folder;
  mkdirSync(cache, { recursive: true });
  const partial = mkdtempSync(path.join(cache, "download-"));
  try {
    process.stderr.write(`Fetching ${suite.tag} from ${suite.source}\n`);
    fetchTests(partial, suite);
    process.stderr.write(`Installing BullMQ ${suite.version}\n`);
    installPackages(partial, suite);
    renameSync(partial, folder);
  } finally {
    rmSync(partial, { recursive: true, force: true });
  }
  return folder;
}

function fetchTests(folder: string, { source, tag }: Suite): void {
  run(folder, "git", ["init", "--quiet"]);
  run(folder, "git", ["fetch", "--quiet", "--depth=1", "--no-tags", "--", source, `refs/tags/${tag}`]);
  run(folder, "git", ["checkout", "--quiet", "FETCH_HEAD", "--", "tests", "package.json"]);
  rmSync(path.join(folder, ".git"), { recursive: true });
}

function installPackages(folder: string, { version }: Suite): void {
  const manifest = path.join(folder, "package.json");
  const { devDependencies } = JSON.parse(readFileSync(manifest, "utf8")) as { devDependencies: Record<string, string> };
  const forTests = Object.entries(devDependencies).filter(([name]) => TEST_PACKAGES.includes(name));
  const dependencies = { bullmq: version, ...Object.fromEntries(forTests) };
  writeFileSync(manifest, JSON.stringify({ private: true, dependencies }));
  run(folder, "npm", ["install", "--prefix", folder, "--ignore-scripts", "--prefer-offline", "--no-audit"]);
}

function run(cwd: string, command: string, args: readonly string[]): void {
  const { status, stderr, error } = spawnSync(command, args, { cwd, encoding: "utf8", timeout: COMMAND_MS_MAX });
  if (status !== 0) throw new Error(`${command} ${args[0]} failed: ${error?.message ?? stderr.trim()}`);
}

/** The test files that run on any backend, relative to the folder of the suite. */
export function testFilesIn(folder: string): string[] {
  return readdirSync(path.join(folder, "tests"))
    .filter((name) => name.endsWith(".test.ts") && !name.endsWith(".redis.test.ts"))
    .map((name) => `tests/${name}`)
    .filter((file) => readFileSync(path.join(folder, file), "utf8").includes(ANY_BACKEND));
}
