// Runs small applications that use `open`, each as a process in the folder of the test.
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { type NodeProcess, startProgram } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
/** Only a test that hangs should reach the timeout. */
const PRELUDE = `const load = async () => (await import("holdfast/embedded")).open;
const open = async (options) => (await load())("./data", { timeoutMs: 60_000, ...options });
`;

let count = 0;

/**
 * @param code An ES module. Its `open(options)` opens ./data, and `load()` only loads the package.
 */
export function startApplication(code: string, wrapper: readonly string[] = []): NodeProcess {
  const link = path.join(folder, "node_modules", "holdfast");
  if (fs.mkdirSync(path.dirname(link), { recursive: true })) fs.symlinkSync(ROOT, link);
  const name = `application-${++count}.mjs` as const;
  fs.writeFileSync(path.join(folder, name), PRELUDE + code);
  return startProgram(name, [], folder, wrapper, folder);
}

/** @returns its output. @throws Error if it fails, or writes to standard error */
export async function runApplication(code: string, wrapper: readonly string[] = []): Promise<string> {
  const { code: status, stdout, stderr } = await startApplication(code, wrapper).ended;
  if (status !== 0 || stderr !== "") throw new Error(`it ended with ${status}: ${stderr}${stdout}`);
  return stdout.trimEnd();
}
