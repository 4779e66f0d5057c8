// Builds, packs and installs Holdfast with Node.js and npm for Windows under Wine, and runs an
// application there. It needs `test/systems/install <folder>`, and HOLDFAST_WINE=<folder>.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LONG } from "../support/long.ts";
import { freePort } from "../support/ports.ts";
import { ON_WINDOWS } from "./expectations.ts";

const ROOT = path.join(import.meta.dirname, "../..");
const INSTALLED = path.resolve(process.env["HOLDFAST_WINE"] ?? "");
const DRIVE = path.join(INSTALLED, "prefix", "drive_c");
const BASE = path.join(DRIVE, "my projects");
const [CLONE, APPLICATION] = [path.join(BASE, "holdfast"), path.join(BASE, "shop")];

/** Wine shows all of Linux's files as the drive Z. */
function inWindows(file: string): string {
  return `Z:${file.replaceAll("/", "\\")}`;
}

function environment(): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => !/^(?:npm_|HOLDFAST_|NODE)/i.test(name));
  return {
    ...Object.fromEntries(inherited),
    WINEPREFIX: path.dirname(DRIVE),
    WINEDEBUG: "-all",
    WINEPATH: inWindows(path.join(INSTALLED, "node")),
    NODE_OPTIONS: `--require ${JSON.stringify(inWindows(path.join(import.meta.dirname, "wine-sockets.cjs")))}`,
    LC_ALL: "C.UTF-8",
    npm_config_offline: "true",
    npm_config_cache: inWindows(path.join(INSTALLED, "npm-cache")),
    // The cache knows its packages by their URLs.
    npm_config_registry: execFileSync("npm", ["config", "get", "registry"], { encoding: "utf8" }).trim(),
  };
}

/** Runs a command as a user types it. Node.js cannot write to a pipe of Linux, but to a file. */
async function resultOf(cwd: string, ...words: readonly string[]): Promise<{ status: number; text: string }> {
  const file = path.join(BASE, "output");
  const output = fs.openSync(file, "w");
  const child = spawn("wine", ["cmd", "/c", ...words], { cwd, env: environment(), stdio: ["ignore", output, output] });
  const [status] = (await once(child, "exit")) as [number];
  fs.closeSync(output);
  return { status, text: fs.readFileSync(file, "utf8").trim() };
}

/** The output of a command that has to succeed. */
async function typed(cwd: string, ...words: readonly string[]): Promise<string> {
  const { status, text } = await resultOf(cwd, ...words);
  expect(status, text).toBe(0);
  return text;
}

function copySources(): void {
  const listing = ["ls-files", "--cached", "--others", "--exclude-standard"];
  for (const name of execFileSync("git", listing, { cwd: ROOT, encoding: "utf8" }).trimEnd().split("\n"))
    if (fs.existsSync(path.join(ROOT, name))) fs.cpSync(path.join(ROOT, name), path.join(CLONE, name));
}

async function installPackage(): Promise<void> {
  const packed = (await typed(CLONE, "npm", "pack", "--silent")).split("\n").at(-1) ?? "";
  fs.cpSync(path.join(import.meta.dirname, "programs"), APPLICATION, { recursive: true });
  fs.writeFileSync(path.join(APPLICATION, "package.json"), "{}");
  // The cache has only these versions.
  fs.cpSync(path.join(CLONE, "package-lock.json"), path.join(APPLICATION, "package-lock.json"));
  await typed(APPLICATION, "npm", "install", `..\\holdfast\\${packed}`);
  const lmdb = path.join(APPLICATION, "node_modules", "lmdb");
  fs.renameSync(lmdb, `${lmdb}-for-windows`);
  fs.cpSync(path.join(import.meta.dirname, "wine-lmdb.cjs"), path.join(lmdb, "index.js"));
}

if (LONG) {
  describe.skipIf(!fs.existsSync(DRIVE))("Windows under Wine", () => {
    let firstStart = "";

    beforeAll(async () => {
      fs.rmSync(BASE, { recursive: true, force: true });
      copySources();
      firstStart = await typed(CLONE, "node", "runtime", "--version");
      await installPackage();
    }, 1_800_000);

    afterAll(() => {
      execFileSync("sh", ["-c", "wineserver --kill; wineserver --wait"], { env: environment() });
      fs.rmSync(BASE, { recursive: true, force: true });
    });

    test("the first command in a clone installs and builds", () => {
      expect(firstStart).toMatch(/installing packages.*building.*\n\d+\.\d+\.\d+$/s);
    });

    test("`npm start` names WSL 2, before cmd can fail on its `exec`", async () => {
      const { status, text } = await resultOf(CLONE, "npm", "start", "--silent");
      expect(text).toMatch(/`up` does not run on Windows, .*WSL 2.*$/);
      expect(status).toBe(1);
    });

    test("the installed package has its commands", async () => {
      // Wine's command interpreter cannot run the batch file that npm writes.
      const batch = fs.readFileSync(path.join(APPLICATION, "node_modules", ".bin", "holdfast.cmd"), "utf8");
      expect(batch).toMatch(/_prog=node".*holdfast\\runtime"/s);
      const help = await typed(APPLICATION, "node", "node_modules\\holdfast\\runtime", "--help");
      expect(help).toContain("Usage: npx holdfast");
    });

    test("the client library can be packed alone", async () => {
      expect(await typed(CLONE, "npm", "run", "pack:client")).toMatch(/holdfast-client-[\d.]+\.tgz$/);
    });

    test.each(ON_WINDOWS)("%s", async (_, program, result) => {
      expect(JSON.parse(await typed(APPLICATION, "node", program, String(await freePort())))).toEqual(result);
    });

    test("`require` loads the store", async () => {
      const script = "require('holdfast/embedded').open('required').then(kv => kv.get('a')).then(console.log)";
      expect(await typed(APPLICATION, "node", "-e", script)).toBe("null");
    });

    test("a drive that does not exist is refused", async () => {
      expect(JSON.parse(await typed(APPLICATION, "node", "missing-drive.mjs"))).toBe("BAD_REQUEST");
    });
  });
}
