// Spawns, stops and restarts the child processes of `./runtime up` and `./runtime demo`.
//
// A child exits with its parent, even after SIGKILL: it reads from a pipe, its lifeline, which then
// closes. If another process holds a copy of the pipe (`SupervisedProcess`), the child runs until
// both have exited.

import { type ChildProcessByStdio, spawn, type SpawnOptions } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { createInterface } from "node:readline";
import type { Socket } from "node:net";
import type { Readable, Writable } from "node:stream";
import { fileURLToPath } from "node:url";
import { asTyped, IS_PACKAGE } from "../../../shared/process/command-line.ts";
import { shellWord } from "../../../shared/text.ts";

const STOP_MS_MAX = 8_000;
/** As seen from dist/coordinator/cli/up/. */
const ROOT = fileURLToPath(new URL("../../../../", import.meta.url));

export type Program = "node_server" | "runtime";
export type Child = ChildProcessByStdio<Writable, Readable, Readable>;

/**
 * For the nodes and the standby of a cluster on a laptop. V8's young generation takes up to 48 MB,
 * which hardly speeds up these processes. Only a leader needs it.
 */
export const SMALL_HEAP = ["--max-semi-space-size=2"];

interface ChildOptions extends Pick<SpawnOptions, "cwd"> {
  /** Overrides for the environment of this process. */
  readonly env?: NodeJS.ProcessEnv;
  readonly execArgv?: readonly string[];
  readonly ipc?: boolean;
}

export function startChild(
  program: Program,
  args: readonly string[],
  { cwd, env, execArgv = [], ipc = false }: ChildOptions = {},
): Child {
  const child = spawn(process.execPath, [...execArgv, path.join(ROOT, program), ...args, "--with-parent"], {
    cwd,
    stdio: ["pipe", "pipe", "pipe", ...(ipc ? (["ipc"] as const) : [])],
    detached: true, // Ctrl-C must only reach the shell
    env: { ...process.env, ...env, HOLDFAST_SKIP_BUILD: "1" }, // this process has just checked it
  }) as Child;
  child.stdin.on("error", () => {}); // nothing is ever written to it
  return child;
}

/** The readiness line of all programs. */
const READY = /^\w+ listening on /;

/** Waits for a child's readiness line. If it exits first, returns its error message. */
export async function readyOrProblem(
  child: ChildProcessByStdio<Writable | null, Readable, Readable>,
): Promise<
  { readonly line: string; readonly warnings: string; readonly problem?: undefined } | { readonly problem: string }
> {
  let stderr = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (stderr = (stderr + text).slice(-4_096)));
  const ready = new Promise<{ readonly line: string; readonly warnings: string }>((resolve) => {
    const lines = createInterface({ input: child.stdout });
    lines.on("line", (line) => void (READY.test(line) && resolve({ line, warnings: stderr })));
  });
  const gone = once(child, "close").then(() => {
    const reason = stderr.trim().replace(/^(?:[^]*\n)?(?:node_server|runtime): /, "");
    return { problem: reason || "it ended without an error message" };
  });
  return await Promise.race([ready, gone]);
}

/** A supervised process: a child of this one, or adopted from a supervisor that was killed. */
export interface SupervisedProcess {
  readonly pid: number;
  /** The process ends when all copies of this pipe are closed. */
  readonly lifeline: Socket;
  readonly ended: Promise<ProcessEnd>;
}

interface ProcessEnd {
  /** For example `SIGKILL`. */
  readonly why: string;
  /** False after a clean exit, as on SIGTERM. */
  readonly isCrash: boolean;
}

export function supervise(child: Child): SupervisedProcess {
  const ended = once(child, "exit").then(([code, signal]) => ({
    why: String(signal ?? `status ${code}`),
    isCrash: code !== 0,
  }));
  return { pid: child.pid ?? 0, lifeline: child.stdin as Socket, ended };
}

/** @param lifeline A copy of the pipe. It also closes when the process ends. */
export function adoptProcess(pid: number, lifeline: Socket): SupervisedProcess {
  const ended = new Promise<ProcessEnd>((resolve) => {
    const end = (): void => resolve({ why: "it was killed, or crashed", isCrash: true });
    lifeline.on("error", () => {}).once("close", end);
    if (lifeline.destroyed) end();
    lifeline.resume();
  });
  return { pid, lifeline, ended };
}

const DEATHS_MAX = 3;
const DEATHS_WITHIN_MS = 60_000;
const RESTART_PAUSE_MS = 10_000;

/** Crash-loop backoff: a dead process restarts at once, unless it keeps dying. */
export class RestartBackoff {
  #deaths: number[] = [];

  /** Call this for each death. Returns how long to wait, in ms. */
  next(): number {
    const now = performance.now();
    this.#deaths = [...this.#deaths.filter((at) => now - at < DEATHS_WITHIN_MS), now];
    return this.#deaths.length > DEATHS_MAX ? RESTART_PAUSE_MS : 0;
  }
}

/** Sends SIGTERM, and SIGKILL after a grace period. */
export async function stopProcess({ pid, ended }: SupervisedProcess): Promise<void> {
  signalTo(pid, "SIGTERM");
  const timer = setTimeout(() => signalTo(pid, "SIGKILL"), STOP_MS_MAX);
  await ended;
  clearTimeout(timer);
}

function signalTo(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error; // it has just ended
  }
}

export async function stopChild(child: Child): Promise<void> {
  if (child.exitCode === null && child.signalCode === null) await stopProcess(supervise(child));
}

/** The command that starts such a process by hand, relative to the working directory. */
export function commandText(program: Program, args: readonly string[]): string {
  if (IS_PACKAGE) return `${asTyped(`./${program}`)} ${shellText(args)}`.trimEnd();
  const file = path.join(ROOT, program);
  const here = path.relative("", file);
  return shellText([here.startsWith("..") ? file : `./${here}`, ...args]);
}

/** Leaves space for ` \`, and for the longer program name of an installed package. */
export const COMMAND_COLUMNS = 72;

/** Breaks a command before its options, with continuations, so that it can still be pasted. */
export function commandLines(words: readonly string[]): string[] {
  const [first = "", ...options] = words.reduce<string[]>((parts, word) => {
    const start = word.startsWith("--") || parts.length === 0 ? "" : `${parts.pop()} `;
    return [...parts, start + shellText([word])];
  }, []);
  const lines = [`  ${first}`];
  for (const option of options) {
    const last = lines.pop() as string;
    if (last.length + option.length < COMMAND_COLUMNS) lines.push(`${last} ${option}`);
    else lines.push(`${last} \\`, `    ${option}`);
  }
  return lines;
}

/** Quotes words for a Unix shell. */
export function shellText(words: readonly string[]): string {
  return words.map(shellWord).join(" ");
}
