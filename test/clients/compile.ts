// Compiles applications against the built types of this package, beside the third-party packages.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { onTestFinished } from "vitest";
import { HAS_PACKAGES, PACKAGES } from "./packages.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
/** The manual says that examples use this client unless they have their own. */
const GLOBALS = 'import type { KvClient } from "holdfast"; declare global { const kv: KvClient; }';

/**
 * @param holdfast The folder of the package.
 * @returns the compiler's errors
 */
export function compile(programs: Readonly<Record<string, string>>, options: object = {}, holdfast = ROOT): string {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-types-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }));
  const project = path.join(folder, "project");
  for (const name of ["node_modules", "project"]) fs.mkdirSync(path.join(folder, name));
  fs.symlinkSync(holdfast, path.join(folder, "node_modules/holdfast"));
  for (const name of ["node_modules/@opentelemetry", "node_modules/bullmq", "node_modules/csv-parse"])
    fs.symlinkSync(path.join(ROOT, name), path.join(folder, name));
  if (HAS_PACKAGES) fs.symlinkSync(PACKAGES, path.join(project, "node_modules"));

  fs.writeFileSync(path.join(project, "globals.d.mts"), GLOBALS);
  for (const [name, text] of Object.entries(programs)) fs.writeFileSync(path.join(project, `${name}.mts`), text);
  const compilerOptions = {
    strict: true,
    noEmit: true,
    skipLibCheck: true,
    module: "nodenext",
    target: "es2022",
    lib: ["es2023", "esnext.disposable"],
    types: ["node"],
    typeRoots: [path.join(ROOT, "node_modules/@types")],
    ...options,
  };
  fs.writeFileSync(path.join(project, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  const compiler = path.join(ROOT, "node_modules/typescript/bin/tsc");
  const { stdout, stderr } = spawnSync(process.execPath, [compiler], { cwd: project, encoding: "utf8" });
  return stdout + stderr;
}
