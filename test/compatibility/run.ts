// Runs the program on a build, in a process of its own, so that it loads the build as an
// application does and not through vitest.
import { execFile, execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { HAS_PACKAGES } from "../clients/packages.ts";
import { freePort } from "../support/ports.ts";
import { programEnv } from "../support/processes/node-process.ts";
import type { Report } from "./program/answers.ts";

export const TODAY = fileURLToPath(new URL("../../", import.meta.url));
const PROGRAM = "test/compatibility/program";
const FINDS_BETTER_AUTH = new URL("../clients/better-auth/register.mjs", import.meta.url).href;
const PORTS = 30;
const OPTIONS = "--ignoreConfig --noCheck --noResolve --rewriteRelativeImportExtensions --target es2023".split(" ");

/** A folder of the program with a main.ts, and with records of its own. */
type Part = "." | "network";

function sourcesOfProgram(): string[] {
  const names = readdirSync(path.join(TODAY, PROGRAM), { recursive: true, encoding: "utf8" });
  return names
    .filter((name) => name.endsWith(".ts"))
    .map((name) => path.join(PROGRAM, name))
    .sort();
}

/** Of the sources of one part. */
export function programHash(part: Part = "."): string {
  const text = sourcesOfProgram()
    .filter((file) => file.startsWith(path.join(PROGRAM, "network")) === (part === "network"))
    .map((file) => readFileSync(path.join(TODAY, file), "utf8"))
    .join("");
  return createHash("sha256").update(text.replaceAll("\r\n", "\n")).digest("hex");
}

export class Program implements Disposable {
  readonly #folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-compatibility-"));

  constructor() {
    const output = ["--module", "esnext", "--rootDir", ".", "--outDir", this.#folder];
    const compiler = "node_modules/typescript/bin/tsc";
    const args = [compiler, ...OPTIONS, ...output, ...sourcesOfProgram(), "test/support/certificates.ts"];
    execFileSync(process.execPath, args, { cwd: TODAY });
    writeFileSync(path.join(this.#folder, "package.json"), '{ "type": "module" }');
  }

  async run(build: string, part: Part = "."): Promise<Report> {
    const cwd = mkdtempSync(path.join(this.#folder, "run-"));
    const args = [path.join(this.#folder, PROGRAM, part, "main.js"), build];
    if (HAS_PACKAGES && part === ".") args.unshift("--import", FINDS_BETTER_AUTH);
    for (let count = 0; count < PORTS; count++) args.push(String(await freePort()));
    await promisify(execFile)(process.execPath, args, { cwd, env: programEnv() });
    const report = readFileSync(path.join(cwd, "report.json"), "utf8");
    // The record has the names that Node.js 20 gives these two symbols.
    return JSON.parse(report.replace(/(?<=\w\.)Symbol\.(dispose|asyncDispose)"/g, 'nodejs.$1"')) as Report;
  }

  [Symbol.dispose](): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
