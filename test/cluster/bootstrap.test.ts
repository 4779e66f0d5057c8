// The commands install packages and build the program when something is missing or outdated. These
// tests run real processes in a copy of the repository. Small stand-ins replace the programs, and a
// fake npm avoids downloads. The compiler is the real one.

import { spawn, spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, describe, expect, test } from "vitest";
import { longTest } from "../support/long.ts";
import { programEnv } from "../support/processes/node-process.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const COPIED = ["runtime", "node_server", "package.json", "package-lock.json", "tsconfig.json", "tsconfig.build.json"];
const BUILDING = "holdfast: building";
const WAITING = "holdfast: waiting for another holdfast command";

const MAIN = `
import { greet } from "../shared/greet.ts";
export async function main(argv: string[]): Promise<void> {
  process.stdout.write(greet(argv.join(" ")) + "\\n");
  process.exitCode = 7;
}
`;

const trees: string[] = [];
afterEach(() => {
  for (const tree of trees.splice(0)) fs.rmSync(tree, { recursive: true, force: true });
});

/** A copy of what the commands need, with stand-ins for the programs. Removed after the test. */
function makeTree(options: { packages: boolean } = { packages: true }): string {
  const tree = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-bootstrap-"));
  trees.push(tree);
  for (const file of COPIED) fs.copyFileSync(path.join(ROOT, file), path.join(tree, file));
  // It has no library to bundle.
  const manifest = JSON.parse(fs.readFileSync(path.join(ROOT, "package.json"), "utf8")) as object;
  write(tree, "package.json", JSON.stringify({ ...manifest, exports: undefined }));
  fs.cpSync(path.join(ROOT, "shared/bootstrap"), path.join(tree, "shared/bootstrap"), { recursive: true });
  write(tree, "shared/greet.ts", "export const greet = (name: string): string => `hello ${name}`;\n");
  write(tree, "coordinator/main.ts", MAIN);
  write(tree, "storage-node/main.ts", MAIN);
  if (options.packages) linkPackages(tree);
  return tree;
}

function write(tree: string, file: string, text: string): void {
  fs.mkdirSync(path.dirname(path.join(tree, file)), { recursive: true });
  fs.writeFileSync(path.join(tree, file), text);
}

/** Creates a node_modules folder of links, so that stamp files written to it stay in the copy. */
function linkPackages(tree: string): void {
  fs.mkdirSync(path.join(tree, "node_modules"));
  for (const name of fs.readdirSync(path.join(ROOT, "node_modules"))) {
    if (name === ".holdfast-stamp" || name === ".cache") continue;
    fs.symlinkSync(path.join(ROOT, "node_modules", name), path.join(tree, "node_modules", name));
  }
}

/**
 * An `npm` that logs its subcommands to npm.log. The one in `works` links the real packages, and
 * all others fail.
 */
function fakeNpm(
  tree: string,
  works: "ci" | "install" | "nothing",
  refusal = "npm says no to $1",
): Record<string, string> {
  const real = path.join(ROOT, "node_modules");
  const script = `#!/bin/sh
echo "$1" >> "${tree}/npm.log"
if [ "$1" != "${works}" ]; then echo "${refusal}" >&2; exit 1; fi
if [ "$HOLDFAST_SKIP_BUILD" != 1 ]; then echo "its prepare script would wait for the lock" >&2; exit 1; fi
rm -rf node_modules && mkdir node_modules && ln -s "${real}"/* "${real}"/.package-lock.json node_modules/
`;
  write(tree, "fake/npm", script);
  fs.chmodSync(path.join(tree, "fake/npm"), 0o755);
  return { PATH: `${path.join(tree, "fake")}:${process.env["PATH"] ?? ""}` };
}

interface Run {
  readonly done: Promise<{ code: number | null; stdout: string; stderr: string }>;
  /** Resolves when standard error contains the text. */
  readonly waitForText: (text: string) => Promise<void>;
}

function start(tree: string, command: string, args: string[] = [], env: Record<string, string> = {}): Run {
  const { HOLDFAST_SKIP_BUILD: _, ...inherited } = programEnv();
  const child = spawn(path.join(tree, command), args, { cwd: os.tmpdir(), env: { ...inherited, ...env } });
  let stdout = "";
  let stderr = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (stdout += text));
  child.stderr.setEncoding("utf8").on("data", (text: string) => (stderr += text));
  const done = new Promise<Awaited<Run["done"]>>((resolve, reject) => {
    child.on("error", reject);
    child.on("close", (code) => resolve({ code, stdout, stderr }));
  });
  const waitForText = (text: string): Promise<void> =>
    new Promise((resolve, reject) => {
      const check = (): void => {
        if (stderr.includes(text)) resolve();
      };
      child.stderr.on("data", check);
      child.on("close", () => reject(new Error(`ended without saying "${text}": ${stderr}`)));
      check();
    });
  return { done, waitForText };
}

const run = (tree: string, command: string, args: string[] = [], env: Record<string, string> = {}) =>
  start(tree, command, args, env).done;

/** The process id of a process that has just ended. */
function deadPid(): number {
  return spawnSync(process.execPath, ["-e", ""]).pid;
}

const holders = (...pids: number[]): string => JSON.stringify({ holders: pids.map((pid) => ({ pid, started: null })) });

describe("building", () => {
  test("a missing dist/ is built first, with the files that are not TypeScript, and a current one is used", async () => {
    const tree = makeTree();
    write(tree, "coordinator/api/page.html", "<p>");
    const result = await run(tree, "runtime", ["a", "b"]);
    expect(result).toEqual({ code: 7, stdout: "hello a b\n", stderr: expect.stringContaining(BUILDING) });
    expect(fs.readFileSync(path.join(tree, "dist/coordinator/api/page.html"), "utf8")).toBe("<p>");
    expect(await run(tree, "node_server", ["5001"])).toEqual({ code: 7, stdout: "hello 5001\n", stderr: "" });
  });

  test("an edited or deleted source causes a new build, and a new modification time alone does not", async () => {
    const tree = makeTree();
    write(tree, "shared/extra.ts", "export const extra = 1;\n");
    await run(tree, "runtime");
    expect(fs.existsSync(path.join(tree, "dist/shared/extra.js"))).toBe(true);

    const soon = new Date(Date.now() + 5_000);
    fs.utimesSync(path.join(tree, "shared/greet.ts"), soon, soon);
    expect((await run(tree, "runtime")).stderr).toBe("");

    write(tree, "shared/greet.ts", "export const greet = (name: string): string => `bye ${name}`;\n");
    const edited = await run(tree, "runtime", ["now"]);
    expect(edited.stdout).toBe("bye now\n");
    expect(edited.stderr).toContain(BUILDING);

    fs.rmSync(path.join(tree, "shared/extra.ts"));
    expect((await run(tree, "runtime")).stderr).toContain(BUILDING);
    expect(fs.existsSync(path.join(tree, "dist/shared/extra.js"))).toBe(false);
  });

  test("a failed build prints the compiler's errors and exits with 1, and the next start builds again", async () => {
    const tree = makeTree();
    write(tree, "shared/greet.ts", "export const greet = (name: string): string => 42;\n");
    const broken = await run(tree, "runtime");
    expect(broken.code).toBe(1);
    expect(broken.stdout).toBe("");
    expect(broken.stderr).toMatch(/shared\/greet\.ts.*TS2322/);
    write(tree, "shared/greet.ts", "export const greet = (name: string): string => name;\n");
    expect((await run(tree, "runtime", ["fixed"])).stdout).toBe("fixed\n");
  });

  test("after a killed build, the next start builds again", async () => {
    const tree = makeTree();
    const compiler = path.join(tree, "node_modules/typescript");
    fs.renameSync(compiler, `${compiler}.real`);
    write(compiler, "bin/tsc", 'process.kill(process.ppid, "SIGKILL");');
    fs.symlinkSync(`${compiler}.real/package.json`, path.join(compiler, "package.json"));
    expect(await run(tree, "runtime")).toMatchObject({ code: null, stderr: expect.stringContaining(BUILDING) });
    fs.rmSync(compiler, { recursive: true });
    fs.renameSync(`${compiler}.real`, compiler);
    expect(fs.existsSync(path.join(tree, "dist/.built"))).toBe(false);
    const next = await run(tree, "runtime", ["again"]);
    expect(next.stderr).toContain(BUILDING);
    expect(next.stdout).toBe("hello again\n");
  });

  test("in a clone where this user cannot write, the command says so, and who can", () => {
    const tree = makeTree({ packages: false });
    fs.chmodSync(tree, 0o555);
    const user = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : {}; // root can write everywhere
    const { HOLDFAST_SKIP_BUILD: _, ...env } = process.env;
    const run = spawnSync(path.join(tree, "runtime"), [], { cwd: os.tmpdir(), encoding: "utf8", env, ...user });
    fs.chmodSync(tree, 0o755);
    expect(run.stderr).toMatch(
      /^holdfast: this clone has to be installed and built, but you cannot write to [^\n]*\n$/,
    );
    expect(run.status).toBe(1);
  });

  test("an installed package, which has no sources, is never built", async () => {
    const tree = makeTree();
    await run(tree, "runtime");
    const installed = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-package-"));
    trees.push(installed);
    for (const file of ["package.json", "runtime", "shared/bootstrap", "dist"]) {
      fs.cpSync(path.join(tree, file), path.join(installed, file), { recursive: true });
    }
    write(installed, "coordinator/main.ts", "this does not compile");
    expect(await run(installed, "runtime", ["package"])).toEqual({ code: 7, stdout: "hello package\n", stderr: "" });
    const hook = [path.join(installed, "shared/bootstrap/scripts.mjs"), "package"];
    const env = { ...programEnv(), HOLDFAST_SKIP_BUILD: "" };
    expect(spawnSync(process.execPath, hook, { env, encoding: "utf8" })).toMatchObject({ status: 0, stderr: "" });
  });
});

describe("several commands at once", () => {
  test("three commands install and build only once", async () => {
    const tree = makeTree({ packages: false });
    const env = fakeNpm(tree, "ci");
    const results = await Promise.all(
      ["runtime", "node_server", "node_server"].map((name) => run(tree, name, ["x"], env)),
    );
    expect(results.map((result) => result.stdout)).toEqual(Array(3).fill("hello x\n"));
    expect(results.filter((result) => result.stderr.includes(BUILDING))).toHaveLength(1);
    expect(fs.readFileSync(path.join(tree, "npm.log"), "utf8")).toBe("ci\n");
  });

  test("a command waits while another one builds", async () => {
    const tree = makeTree();
    write(tree, "dist/.lock/4", holders(process.pid));
    const waiter = start(tree, "runtime", ["late"]);
    await waiter.waitForText(WAITING);
    expect(fs.existsSync(path.join(tree, "dist/.built"))).toBe(false);
    write(tree, "dist/.lock/4", holders());
    expect((await waiter.done).stdout).toBe("hello late\n");
  });

  test("if the holder of the lock is dead, exactly one of several commands takes the lock", async () => {
    const tree = makeTree();
    write(tree, "dist/.lock/7", holders(deadPid()));
    const results = await Promise.all(["runtime", "runtime", "node_server"].map((name) => run(tree, name)));
    expect(results.map((result) => result.code)).toEqual([7, 7, 7]);
    expect(results.filter((result) => result.stderr.includes(BUILDING))).toHaveLength(1);
  });

  longTest("the lock stays held while the npm of a killed command still runs", async () => {
    const tree = makeTree();
    write(tree, "dist/.lock/1", holders(deadPid(), process.pid));
    const waiter = start(tree, "runtime");
    await waiter.waitForText(WAITING);
    write(tree, "dist/.lock/1", holders());
    expect((await waiter.done).code).toBe(7);
  });

  longTest("the lock is free if its process id now belongs to a newer process", async ({ skip }) => {
    skip(!fs.existsSync("/proc/self/stat"), "needs /proc");
    const tree = makeTree();
    write(tree, "dist/.lock/1", JSON.stringify({ holders: [{ pid: process.pid, started: "1" }] }));
    expect((await run(tree, "runtime")).code).toBe(7);
  });
});

describe("installing", () => {
  test("a changed lockfile causes a new installation, with npm install if npm ci fails", async () => {
    const tree = makeTree();
    write(tree, "node_modules/.holdfast-stamp", "another lockfile");
    const result = await run(tree, "runtime", ["x"], fakeNpm(tree, "install"));
    expect(result.stderr).toContain("holdfast: installing packages (package-lock.json has changed)");
    expect(result.stdout).toBe("hello x\n");
    expect(fs.readFileSync(path.join(tree, "npm.log"), "utf8")).toBe("ci\ninstall\n");
  });

  test("if npm fails, its output is shown and the exit status is 1", async () => {
    const tree = makeTree({ packages: false });
    const result = await run(tree, "runtime", [], fakeNpm(tree, "nothing"));
    expect(result.code).toBe(1);
    expect(result.stdout).toBe("");
    expect(result.stderr).toContain("npm says no to ci");
    expect(result.stderr).toContain("npm says no to install");
  });

  test("without a network, npm is asked only once, and the error says what is missing", async () => {
    const tree = makeTree({ packages: false });
    const result = await run(tree, "runtime", [], fakeNpm(tree, "nothing", "npm error code EAI_AGAIN"));
    expect(result.code).toBe(1);
    expect(result.stderr).toContain("The first start needs a network");
    expect(fs.readFileSync(path.join(tree, "npm.log"), "utf8")).toBe("ci\n");
  });

  test("a current dist/ runs without the development packages", async () => {
    const tree = makeTree();
    await run(tree, "runtime");
    const listed = path.join(tree, "node_modules/.package-lock.json");
    const { packages } = JSON.parse(fs.readFileSync(listed, "utf8")) as { packages: Record<string, { dev?: boolean }> };
    const production = Object.fromEntries(Object.entries(packages).filter(([, entry]) => entry.dev !== true));
    fs.rmSync(listed);
    fs.writeFileSync(listed, JSON.stringify({ packages: production }));
    fs.rmSync(path.join(tree, "node_modules/typescript"));
    expect(await run(tree, "runtime", ["lean"])).toEqual({ code: 7, stdout: "hello lean\n", stderr: "" });
  });
});

test("the check before each start is quick, because it reads no source file", async () => {
  const tree = makeTree();
  await run(tree, "runtime");
  const probe = `
    import fs from "node:fs";
    import { syncBuiltinESMExports } from "node:module";
    import { isBuilt, isInstalled, PROGRAM } from "${path.join(tree, "shared/bootstrap/freshness.mjs")}";
    const { readFileSync } = fs;
    fs.readFileSync = (file, ...rest) => (console.log(file), readFileSync(file, ...rest));
    syncBuiltinESMExports();
    console.log(isBuilt("${tree}", PROGRAM), isInstalled("${tree}", { dev: false }));`;
  const { stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", probe], { encoding: "utf8" });
  expect(stderr).toBe("");
  expect(stdout).toMatch(/\/dist\/\.built\n[^]*true true\n$/);
  expect(stdout).not.toMatch(/\.ts$/m);
});
