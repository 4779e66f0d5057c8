// Runs commands on the machines of `rig`, and on the operator's own computer.
import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";

export const RIG = path.join(import.meta.dirname, "rig");
export const DATABASES = ["db1", "db2", "db3"] as const;
export const MACHINES = [...DATABASES, "app1"] as const;
export type Machine = (typeof MACHINES)[number];

/** @returns the standard output. @throws Error with all that the command has printed */
async function run(program: string, args: readonly string[], cwd?: string): Promise<string> {
  try {
    return (await promisify(execFile)(program, args, { cwd })).stdout.trim();
  } catch (error) {
    const { message, stdout } = error as Error & { readonly stdout: string };
    throw new Error(message + stdout, { cause: error });
  }
}

export function rig(...args: readonly string[]): Promise<string> {
  return run(RIG, args);
}

/** In a new login shell of root. */
export function on(machine: Machine, script: string): Promise<string> {
  return rig("shell", machine, `set -e\n${script}`);
}

export function locally(folder: string, script: string): Promise<string> {
  return run("bash", ["-eo", "pipefail", "-c", script], folder);
}

/** Copies a file or a folder into root's home, as `scp` would. */
export async function copyTo(machine: Machine, file: string): Promise<void> {
  await locally(path.dirname(file), `tar -c ${path.basename(file)} | "${RIG}" shell ${machine} "tar -x"`);
}
