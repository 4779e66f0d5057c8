// Runs `./runtime up` and other commands in the folder of a test, and finds what they leave running.
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { afterEach } from "vitest";
import { until } from "../../support/polling.ts";
import { killNodes, programEnv } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";

export const RUNTIME = fileURLToPath(new URL("../../../runtime", import.meta.url));
const LIMIT_MS = 60_000;

export interface Result {
  readonly out: string;
  readonly err: string;
  readonly status: number | null;
}

interface Surroundings {
  readonly input?: string;
  /** Default: the folder of this test. */
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
}

/** For the top of a file: each test has a folder, in which no process outlives it. */
export function useProjects(): void {
  useOwnFolders();
  afterEach(async () => {
    await killNodes();
    await killAll();
  });
}

/** Runs the command to its end. */
export async function runtime(
  args: readonly string[],
  { input, cwd = folder, env }: Surroundings = {},
): Promise<Result> {
  const child = spawn(process.execPath, [RUNTIME, ...args], {
    cwd,
    timeout: LIMIT_MS,
    env: { ...programEnv(), ...env },
  });
  child.stdin.on("error", () => {}).end(input); // a refused command does not read it
  const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]);
  return { out, err, status: child.exitCode };
}

/** Pids of everything that runs in the folder of this test, or below. Seen on Linux only. */
export function processes(): number[] {
  if (!fs.existsSync("/proc/self/cwd")) return [];
  const pids = fs.readdirSync("/proc").filter((name) => /^\d+$/.test(name));
  return pids.filter((pid) => unlessGone(() => fs.readlinkSync(`/proc/${pid}/cwd`))?.startsWith(folder)).map(Number);
}

/** Like a power cut. */
export async function killAll(): Promise<void> {
  await until("the end of every process", () => {
    const pids = processes();
    for (const pid of pids) unlessGone(() => process.kill(pid, "SIGKILL"));
    return pids.length === 0;
  });
}

function unlessGone<T>(use: () => T): T | undefined {
  try {
    return use();
  } catch {
    return undefined; // it has just ended, or is another user's
  }
}
