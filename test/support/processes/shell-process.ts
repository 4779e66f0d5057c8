// Runs `./runtime shell` as a process, and types commands into it.
import { type ChildProcessByStdio, spawn } from "node:child_process";
import type { Readable, Writable } from "node:stream";
import { fileURLToPath } from "node:url";
import { until } from "../polling.ts";
import type { ClusterProcess } from "./cluster-process.ts";
import { programEnv } from "./node-process.ts";

const RUNTIME = fileURLToPath(new URL("../../../runtime", import.meta.url));

const open = new Set<ShellProcess>();

/** Kills all shells. For `afterEach`. */
export function closeShells(): void {
  for (const shell of open) shell.close();
}

export class ShellProcess {
  readonly #child: ChildProcessByStdio<Writable, Readable, Readable>;
  #said = "";

  /** @param addresses For `--connect` */
  constructor(cluster: ClusterProcess, addresses: readonly string[]) {
    const args = [RUNTIME, "shell", "--connect", addresses.join(",")];
    const env = programEnv();
    this.#child = spawn(process.execPath, args, { cwd: cluster.folder, env, stdio: ["pipe", "pipe", "pipe"] });
    open.add(this);
    const collect = (text: string): void => void (this.#said += text);
    this.#child.stdout.setEncoding("utf8").on("data", collect);
    this.#child.stderr.setEncoding("utf8").on("data", collect);
  }

  /**
   * Types a line, and waits until the shell prints this text. @throws Error with the actual output
   */
  async expectSaid(line: string, text: string): Promise<void> {
    const from = this.#said.length;
    this.#child.stdin.write(`${line}\n`);
    try {
      await until(text, () => this.#said.slice(from).includes(text));
    } catch {
      throw new Error(`after "${line}" the shell did not print "${text}", but: ${this.#said.slice(from)}`);
    }
  }

  close(): void {
    open.delete(this);
    this.#child.kill("SIGKILL");
  }
}
