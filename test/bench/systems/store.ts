// A store is a system under measurement. The benchmark starts it on free ports of this machine,
// with temporary directories.
import { type ChildProcess, spawn, type SpawnOptions, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import type { Target } from "./driver.ts";
import type { Roles } from "./process-figures.ts";

export interface Store {
  readonly name: string;
  /** Exact version, important settings, and what a confirmed write means, for the report. */
  readonly version: string;
  /** For the load process. */
  readonly target: Target;
  /** Base URL of the HTTP API, or null. */
  readonly http: string | null;
  readonly roles: Roles;
  /** Ends the processes and removes their directory. */
  stop(): Promise<void>;
}

/** The processes of another store and their folder. They end with `stop`, or with this process. */
export class PeerProcesses {
  readonly folder: string;
  readonly #children: ChildProcess[] = [];
  readonly #signal: NodeJS.Signals;

  /** @param signal Ends a process at once, with all that it has started. */
  constructor(name: string, signal: NodeJS.Signals = "SIGKILL") {
    this.#signal = signal;
    this.folder = fs.mkdtempSync(path.join(os.tmpdir(), `holdfast-bench-${name}-`));
    process.on("exit", () => this.#kill());
  }

  /** Starts a program and ignores its output. @returns its process id */
  start(command: string, args: readonly string[], user: Pick<SpawnOptions, "uid" | "gid"> = {}): number {
    const child = spawn(command, args, { cwd: this.folder, stdio: "ignore", ...user });
    child.on("error", () => {}); // `versionOf` has already checked that the program exists
    this.#children.push(child);
    return child.pid ?? 0;
  }

  async stop(): Promise<void> {
    const running = this.#children.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
    const ended = running.map((child) => once(child, "exit"));
    this.#kill();
    await Promise.all(ended);
    fs.rmSync(this.folder, { recursive: true, force: true });
  }

  #kill(): void {
    for (const child of this.#children) child.kill(this.#signal);
  }
}

/** First line of a program's version text, or undefined if it is not installed. */
export function versionOf(command: string, flag: string): string | undefined {
  const { status, stdout, stderr } = spawnSync(command, [flag], { encoding: "utf8" });
  if (status === null) return undefined;
  return (stdout || stderr).split("\n", 1)[0]?.trim();
}
