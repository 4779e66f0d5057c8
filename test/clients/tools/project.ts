// A project that has installed the packed package, for the tests of watchers and bundlers. They
// follow links, so the package and its dependencies are real copies.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, onTestFinished } from "vitest";
import { buildProgram } from "../../support/processes/node-process.ts";
import { HAS_PACKAGES, PACKAGES } from "../packages.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
/** Without what vitest sets, such as NODE_ENV and NODE_PATH. */
const ENVIRONMENT = { PATH: process.env["PATH"], NO_COLOR: "1", NEXT_TELEMETRY_DISABLED: "1" };

type Build = (root: string, compile: (args: string[]) => Promise<boolean>) => Promise<boolean>;
type Dependencies = Readonly<Record<string, string>>;

interface Manifest {
  readonly files?: readonly string[];
  readonly dependencies?: Dependencies;
  readonly optionalDependencies?: Dependencies;
}

export let project = "";

/** For the top of a file. */
export function useProject(): void {
  if (!HAS_PACKAGES) return;
  beforeAll(async () => {
    buildProgram();
    project = newFolder();
    fs.writeFileSync(path.join(project, "package.json"), '{ "private": true }');
    await installPackage();
    for (const name of ["bullmq", "zod"])
      fs.symlinkSync(path.join(PACKAGES, name), path.join(project, "node_modules", name));
  });
  afterAll(() => fs.rmSync(project, { recursive: true, force: true }));
}

/** Packs a copy, because another test rebuilds dist/client/. */
async function installPackage(): Promise<void> {
  const clone = path.join(project, "clone");
  const built = (manifestOf(ROOT).files ?? []).filter((name) => !/[!*]|^dist\/client/.test(name));
  for (const name of ["package.json", "LICENSE", ...built])
    fs.cpSync(path.join(ROOT, name), path.join(clone, name), { recursive: true });
  const { buildClientPackage } = (await import(path.join(ROOT, "test/support/client-package.mjs"))) as {
    readonly buildClientPackage: Build;
  };
  await buildClientPackage(clone, async (args) => {
    const moved = args.map((arg) => (arg.startsWith("dist/") ? path.join(clone, arg) : arg));
    await run(path.join(ROOT, "node_modules/.bin/tsc"), moved, ROOT);
    return true;
  });
  const packed = (await run("npm", ["pack", "--silent", "--ignore-scripts"], clone)).trim();
  const installed = path.join(project, "node_modules/holdfast");
  fs.mkdirSync(installed, { recursive: true });
  await run("tar", ["-xzf", packed, "-C", installed, "--strip-components=1"], clone);
  fs.rmSync(clone, { recursive: true });
  copyPackages(Object.keys(manifestOf(ROOT).dependencies ?? {}), path.join(ROOT, "node_modules"), project);
}

/** Copies packages with their dependencies from a `node_modules` into that of a folder. */
export function copyPackages(names: readonly string[], from: string, folder: string): void {
  const add = (name: string, parent: string): void => {
    const nested = path.join(parent, "node_modules", name);
    if (fs.existsSync(nested)) return addDependencies(nested);
    const [source, target] = [path.join(from, name), path.join(folder, "node_modules", name)];
    if (!fs.existsSync(source) || fs.existsSync(target)) return;
    fs.cpSync(source, target, { recursive: true, filter: (file) => !/\.(?:map|d\.ts|md)$/.test(file) });
    addDependencies(source);
  };
  const addDependencies = (source: string): void => {
    const { dependencies, optionalDependencies } = manifestOf(source);
    for (const name of Object.keys({ ...dependencies, ...optionalDependencies })) add(name, source);
  };
  for (const name of names) add(name, from);
}

function manifestOf(folder: string): Manifest {
  return JSON.parse(fs.readFileSync(path.join(folder, "package.json"), "utf8")) as Manifest;
}

function newFolder(): string {
  return fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-tools-")));
}

/** An empty folder for this test, from which the project's packages cannot be resolved. */
export function elsewhere(): string {
  const folder = newFolder();
  onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Resolves with both outputs, if the command succeeds. */
export async function run(command: string, args: readonly string[], cwd: string): Promise<string> {
  const { stdout, stderr } = await promisify(execFile)(command, args, { cwd, env: ENVIRONMENT, timeout: 400_000 });
  return stdout + stderr;
}

export interface Server {
  /** Both outputs, so far. */
  printed: string;
}

/** Runs Node.js until the test ends. Then its children are killed, too. */
export function startServer(args: readonly string[], cwd: string, environment: Dependencies = {}): Server {
  const child = spawn(process.execPath, args, { cwd, env: { ...ENVIRONMENT, ...environment }, detached: true });
  const server = { printed: "" };
  for (const output of [child.stdout, child.stderr]) output.on("data", (text) => (server.printed += String(text)));
  const closed = once(child, "close");
  onTestFinished(async () => {
    if (child.exitCode === null && child.signalCode === null) process.kill(-Number(child.pid), "SIGKILL");
    await closed;
  });
  return server;
}
