// Runs commands as an operator does: in a shell, in a folder with a copy of deploy/kubernetes/, and
// with a kubectl that only knows the control plane of this test.
import { execFile } from "node:child_process";
import os from "node:os";
import path from "node:path";
import { promisify } from "node:util";

export const ROOT = path.join(import.meta.dirname, "../../..");
/** For all files of the run. kubernetes.test.ts makes it, and removes it. */
export const FOLDER = os.tmpdir();
export const KUBECONFIG = path.join(FOLDER, "kubeconfig");

/** @throws Error with the standard error of the first command that fails */
export async function sh(script: string): Promise<{ readonly stdout: string; readonly stderr: string }> {
  const PATH = `${path.join(import.meta.dirname, "bin")}:${process.env["PATH"]}`;
  const env = { ...process.env, PATH, KUBECONFIG, HOME: FOLDER, KUBELET_FOLDER: FOLDER };
  return await promisify(execFile)("bash", ["-e", "-o", "pipefail", "-c", script], { cwd: FOLDER, env });
}

export function quoted(word: string): string {
  return `'${word.replaceAll("'", String.raw`'\''`)}'`;
}
