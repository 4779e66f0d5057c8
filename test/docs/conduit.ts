// Installs a copy of docs/examples/conduit, with today's packed package.
import { execFile } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { promisify } from "node:util";
import { expect } from "vitest";
import { buildProgram, programEnv } from "../support/processes/node-process.ts";
import { ROOT } from "./terminal.ts";

/** @returns everything that the command has printed */
export async function run(cwd: string, command: string, ...args: string[]): Promise<string> {
  const { stdout, stderr } = await promisify(execFile)(command, args, { cwd, env: programEnv() }).catch(
    (error: Error & { stdout: string }) => expect.fail(`${error.message}${error.stdout}`),
  );
  return stdout + stderr;
}

/**
 * @param root The folder with `docs`.
 * @returns the folder of the copy, which the caller deletes
 */
export async function installConduit(root: string): Promise<string> {
  buildProgram();
  const copy = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-conduit-"));
  fs.cpSync(path.join(root, "docs", "examples", "conduit"), copy, { recursive: true });
  await run(ROOT, "npm", "pack", "--ignore-scripts", "--pack-destination", copy);
  await run(copy, "npm", "install", "--prefer-offline", "--no-audit");
  return copy;
}
