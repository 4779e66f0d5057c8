// Starts ./node_server and ./runtime as real processes. All of them are killed by `killNodes`, and
// at the end of this process.
//
// They run the code in dist/, so call `buildProgram` first.
import { type ChildProcessByStdio, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { connect, type Socket } from "node:net";
import path from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import { LATE_OPTIMIZATION } from "./v8-flags.ts";

/** The folder with package.json. It is searched for, because this file also runs in dist/. */
const ROOT = findRoot(fileURLToPath(new URL(".", import.meta.url)));
/** Only the beginning of standard error is kept. */
const STDERR_CHARS_MAX = 1024 * 1024;

export interface Ended {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface NodeProcess {
  readonly child: ChildProcessByStdio<null, Readable, Readable>;
  /**
   * The first line on standard output. Rejects with the text of standard error if the process ends
   * before that.
   */
  readonly ready: Promise<{ readonly line: string; readonly port: number }>;
  readonly ended: Promise<Ended>;
  /** The text on standard error so far. */
  readonly said: () => string;
}

const running = new Set<NodeProcess>();
process.on("exit", () => {
  for (const { child } of running) child.kill("SIGKILL");
});

let isBuilt = false;

/** Builds dist/, once in each process. @throws Error with the output of the compiler */
export function buildProgram(): void {
  if (isBuilt) return;
  const script = path.join(ROOT, "shared/bootstrap/scripts.mjs");
  const { status, stderr } = spawnSync(process.execPath, [script, "build"], { encoding: "utf8" });
  if (status !== 0) throw new Error(`the build failed: ${stderr}`);
  isBuilt = true;
}

/** The environment for our programs. */
export function programEnv(): NodeJS.ProcessEnv {
  // With extra certificates, Node.js parses all of its own as it starts, which takes 0.2 s.
  return { ...process.env, HOLDFAST_SKIP_BUILD: "1", NODE_EXTRA_CA_CERTS: undefined };
}

export function startNode(args: readonly string[], folder: string): NodeProcess {
  return startProgram("node_server", args, folder);
}

/**
 * @param folder The working directory
 * @param wrapper A command that runs the program, such as strace
 * @param build The folder of the build
 */
export function startProgram(
  program: "node_server" | "runtime" | `${string}.mjs`,
  args: readonly string[],
  folder: string,
  wrapper: readonly string[] = [],
  build = ROOT,
): NodeProcess {
  const [command = "", ...rest] = [
    ...wrapper,
    process.execPath,
    ...LATE_OPTIMIZATION,
    path.join(build, program),
    ...args,
  ];
  const child = spawn(command, rest, { cwd: folder, env: programEnv(), stdio: ["ignore", "pipe", "pipe"] });
  let stdout = "";
  let stderr = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (stdout += text));
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    if (stderr.length < STDERR_CHARS_MAX) stderr += text;
  });
  const ended = once(child, "close").then(([code, signal]) => ({ code, signal, stdout, stderr }) as Ended);
  const ready = new Promise<{ line: string; port: number }>((resolve, reject) => {
    child.stdout.on("data", () => {
      const line = stdout.split("\n", 1)[0] ?? "";
      if (stdout.includes("\n")) resolve({ line, port: Number(/:(\d+) /.exec(line)?.[1]) });
    });
    child.on("close", () => reject(new Error(`${program} ended before it was ready: ${stderr}`)));
  });
  ready.catch(() => {}); // tests that expect an error only await `ended`
  const started = { child, ready, ended, said: () => stderr };
  running.add(started);
  void ended.then(() => running.delete(started));
  return started;
}

/** Sends a signal, and waits until the process has ended. */
export async function killProcess({ child, ended }: NodeProcess, signal: NodeJS.Signals = "SIGKILL"): Promise<Ended> {
  child.kill(signal);
  return await ended;
}

/** Kills every process that still runs. */
export async function killNodes(): Promise<void> {
  await Promise.all([...running].map((started) => killProcess(started)));
}

/** A plain connection to a node or coordinator, on which a test can send anything. */
export class RawLink {
  readonly #socket: Socket;
  readonly #lines: AsyncIterator<string>;

  constructor(port: number) {
    this.#socket = connect({ port, host: "127.0.0.1" });
    // For `next`, a reset is the same as a close: there will be no answer.
    this.#socket.on("error", () => this.#socket.destroy());
    this.#lines = createInterface({ input: this.#socket })[Symbol.asyncIterator]();
  }

  send(text: string | Uint8Array): void {
    this.#socket.write(text);
  }

  /** The next line, parsed. Undefined if the connection has closed. */
  async next(): Promise<Record<string, unknown> | undefined> {
    try {
      const { value, done } = await this.#lines.next();
      return done === true ? undefined : (JSON.parse(value) as Record<string, unknown>);
    } catch (error) {
      if (isReset(error)) return undefined;
      throw error;
    }
  }

  /** Sends a request, and returns the next line. */
  async ask(request: object): Promise<Record<string, unknown> | undefined> {
    this.send(`${JSON.stringify(request)}\n`);
    return await this.next();
  }

  close(): void {
    this.#socket.destroy();
  }
}

/**
 * A process that dies with unread bytes in its socket resets the connection instead of closing it.
 */
function isReset(error: unknown): boolean {
  return ["ECONNRESET", "EPIPE"].includes((error as NodeJS.ErrnoException).code ?? "");
}

function findRoot(folder: string): string {
  if (existsSync(path.join(folder, "package.json"))) return folder;
  return findRoot(path.dirname(folder));
}
