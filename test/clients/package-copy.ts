// Copies the files that `npm pack` would ship, for tests that run the package under other tools.
import { execFile } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { buildProgram } from "../support/processes/node-process.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const PROGRAMS = ["package.json", "LICENSE", "runtime", "node_server", "shared/bootstrap"];
const BUILT = ["dist/bundle", "dist/coordinator", "dist/lua-redis-wasm"];
const run = promisify(execFile);

type Build = (root: string, compile: (args: string[]) => Promise<boolean>) => Promise<boolean>;
type Packed = readonly [{ readonly files: readonly { readonly path: string }[] }];

/** Leaves out the manual, and the types of the ES modules. */
export async function copyPackage(installed: string): Promise<void> {
  buildProgram();
  const filter = (file: string): boolean => !file.endsWith(".d.ts");
  for (const name of [...PROGRAMS, ...BUILT])
    fs.cpSync(path.join(ROOT, name), path.join(installed, name), { recursive: true, filter });
  await compileClient(installed);
  await deleteUnpacked(installed);
}

async function deleteUnpacked(installed: string): Promise<void> {
  const { stdout } = await run("npm", ["pack", "--dry-run", "--json", "--ignore-scripts"], { cwd: installed });
  const [{ files }] = JSON.parse(stdout) as Packed;
  const packed = new Set(files.map((file) => path.join(installed, file.path)));
  for (const entry of fs.readdirSync(installed, { recursive: true, withFileTypes: true })) {
    const file = path.join(entry.parentPath, entry.name);
    if (entry.isFile() && !packed.has(file)) fs.rmSync(file);
  }
}

/** It cannot copy dist/client/, because another test rebuilds that. */
async function compileClient(installed: string): Promise<void> {
  const { buildClientPackage } = (await import(path.join(ROOT, "shared/bootstrap/client-package.mjs"))) as {
    readonly buildClientPackage: Build;
  };
  await buildClientPackage(installed, async (args) => {
    const moved = args.map((arg) => (arg.startsWith("dist/") ? path.join(installed, arg) : arg));
    await run(path.join(ROOT, "node_modules/.bin/tsc"), moved, { cwd: ROOT });
    return true;
  });
}
