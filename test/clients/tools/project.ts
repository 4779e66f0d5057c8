// A project that has installed the files of the package, for the tests of watchers and bundlers.
// They follow symbolic links, so the package and its dependencies are real copies.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, onTestFinished } from "vitest";
import { copyPackage } from "../package-copy.ts";
import { HAS_PACKAGES, PACKAGES } from "../packages.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
/** Without what vitest sets, such as NODE_ENV and NODE_PATH. */
const ENVIRONMENT = { PATH: process.env["PATH"], NO_COLOR: "1", NEXT_TELEMETRY_DISABLED: "1" };

type Dependencies = Readonly<Record<string, string>>;

interface Manifest {
  readonly dependencies?: Dependencies;
  readonly optionalDependencies?: Dependencies;
}

export let project = "";

/** For the top of a file. */
export function useProject(): void {
  if (!HAS_PACKAGES) return;
  beforeAll(async () => {
    project = newFolder();
    fs.writeFileSync(path.join(project, "package.json"), '{ "private": true }');
    await copyPackage(path.join(project, "node_modules/holdfast"));
    copyPackages(Object.keys(manifestOf(ROOT).dependencies ?? {}), path.join(ROOT, "node_modules"), project);
    for (const name of ["bullmq", "zod"])
      fs.symlinkSync(path.join(PACKAGES, name), path.join(project, "node_modules", name));
  });
  afterAll(() => fs.rmSync(project, { recursive: true, force: true }));
}

function isNeeded(file: string): boolean {
  return !/\.(?:d\.ts|md|map)$/.test(file);
}

/** Uses hard links where it can: Next.js has 300 MB. */
function copyFolder(source: string, target: string): void {
  fs.mkdirSync(target, { recursive: true });
  for (const entry of fs.readdirSync(source, { withFileTypes: true })) {
    const [from, to] = [path.join(source, entry.name), path.join(target, entry.name)];
    if (entry.isDirectory()) copyFolder(from, to);
    else if (isNeeded(from))
      try {
        fs.linkSync(from, to);
      } catch {
        fs.copyFileSync(from, to); // another file system, or another owner
      }
  }
}

/** Copies packages with their dependencies from a `node_modules` into that of a folder. */
export function copyPackages(names: readonly string[], from: string, folder: string): void {
  const add = (name: string, parent: string): void => {
    const nested = path.join(parent, "node_modules", name);
    if (fs.existsSync(nested)) return addDependencies(nested);
    const [source, target] = [path.join(from, name), path.join(folder, "node_modules", name)];
    if (!fs.existsSync(source) || fs.existsSync(target)) return;
    copyFolder(source, target);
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
