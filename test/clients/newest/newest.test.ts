// The other tests pin their libraries, but users install the newest. This installs the `latest` of
// each library of the manual, and runs those tests again. The two programs in this folder try the
// libraries that have no other test.
import { execFile } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { LONG } from "../../support/long.ts";
import { buildProgram } from "../../support/processes/node-process.ts";
import { ALIASES, TRIED } from "./libraries.ts";

const ROOT = path.resolve(import.meta.dirname, "../../..");
/** Some libraries need a newer Node.js than Holdfast does. npm has it as a package. */
const NODE = `node-${process.platform}-${process.arch}`;
const NODE_VERSION = "26";
const VITEST = path.join(ROOT, "node_modules/vitest/vitest.mjs");
const INSTALL_MS_MAX = 1_200_000;
/** The tests of `tools/` also run nodemon, which the manual does not name. */
const PACKAGES = [...new Set([...Object.values(TRIED).flat(), "nodemon"])].toSorted();
/** Filters for vitest. */
const TESTS = [
  "test/clients/adapters.",
  "test/clients/better-auth/",
  "test/clients/bull.",
  "test/clients/bullmq-differential.",
  "test/clients/clients.",
  "test/clients/event-source.",
  "test/clients/failover.",
  "test/clients/fake-timers/",
  "test/clients/keyv.",
  "test/clients/schemas.",
  "test/clients/scripts.",
  "test/clients/socket-io.",
  "test/clients/tls.",
  "test/clients/tools/",
  "test/clients/versions/",
];

let folder = "";

/** Resolves with the output. @throws Error with the same, if the command fails */
async function run(command: string, args: readonly string[], cwd: string, env = process.env): Promise<string> {
  try {
    return (await promisify(execFile)(command, args, { cwd, env, maxBuffer: Infinity })).stdout;
  } catch (error) {
    const { message, stdout } = error as Error & { readonly stdout: string };
    throw new Error(message + stdout, { cause: error });
  }
}

/** Without the variables of this run, so that the tests have their usual sizes. */
function runNode(args: readonly string[], cwd: string): Promise<string> {
  const bin = path.join(folder, "node_modules", NODE, "bin");
  const { PATH, HOME, TMPDIR } = process.env;
  const env = { PATH: `${bin}:${PATH}`, HOME, TMPDIR, NO_COLOR: "1", HOLDFAST_CLIENTS: folder };
  return run(path.join(bin, "node"), args, cwd, env);
}

async function install(): Promise<void> {
  // npm refuses an override of a direct dependency.
  const pinned = Object.entries(readManifest(path.join(ROOT, "test/clients")).overrides ?? {});
  const overrides = Object.fromEntries(pinned.filter(([name]) => name !== "vitest"));
  const latest = Object.fromEntries(PACKAGES.map((name) => [name, "latest"]));
  const dependencies = { ...latest, ...ALIASES, [NODE]: NODE_VERSION };
  fs.writeFileSync(path.join(folder, "package.json"), JSON.stringify({ type: "module", dependencies, overrides }));
  // No application has all of them, so their ranges of peers need not agree.
  await run("npm", ["install", "--ignore-scripts", "--legacy-peer-deps", "--no-audit", "--no-fund"], folder);
  const versionOf = (name: string): string => readManifest(path.join(folder, "node_modules", name)).version;
  console.log([NODE, ...PACKAGES].map((name) => `${name} ${versionOf(name)}`).join("\n"));
}

function readManifest(at: string): { readonly version: string; readonly overrides?: object } {
  return JSON.parse(fs.readFileSync(path.join(at, "package.json"), "utf8")) as { readonly version: string };
}

if (LONG) {
  beforeAll(async () => {
    buildProgram();
    folder = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-newest-")));
    await install();
    fs.symlinkSync(ROOT, path.join(folder, "node_modules/holdfast"));
  }, INSTALL_MS_MAX);
  afterAll(() => fs.rmSync(folder, { recursive: true, force: true }));

  test.concurrent("the tests of adapters and clients pass with the newest libraries", async () => {
    const output = await runNode([VITEST, "run", ...TESTS], ROOT);
    expect(output).not.toMatch(/\d skipped/);
    // vitest ignores a filter that matches nothing.
    expect(TESTS.filter((filter) => !output.includes(filter))).toEqual([]);
  });

  test.concurrent("the manual's examples work with the newest libraries", async () => {
    // The first chapter starts the cluster, and the other two import libraries.
    const chapters = ["test/docs/examples.", "-t", "the .(readme|client|adapters). examples"];
    expect(await runNode([VITEST, "run", ...chapters], ROOT)).toMatch(/Tests +3 passed/);
  });

  test.concurrent.each(["on-adapters.mjs", "on-redis-port.mjs"])("the newest libraries of %s work", async (program) => {
    fs.copyFileSync(path.join(import.meta.dirname, program), path.join(folder, program));
    expect(await runNode(["--test", "--test-force-exit", "--test-reporter=tap", program], folder)).toContain(
      "# fail 0",
    );
  });
}
