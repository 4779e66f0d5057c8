// Runs commands in a shell with a folder of its own. The shell starts them, because a large Node.js
// process takes longer to fork than `redis-cli` takes to run.
import { type ChildProcessByStdio, spawn } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { programEnv } from "../../support/processes/node-process.ts";

export class Terminal {
  readonly #folder: string;
  readonly #shell: ChildProcessByStdio<Writable, Readable, null>;
  readonly #statuses: AsyncIterator<string>;

  /** @param parent A temporary folder, which its owner removes. */
  constructor(parent: string) {
    this.#folder = fs.mkdtempSync(path.join(parent, "commands-"));
    this.#shell = spawn("sh", { cwd: this.#folder, env: programEnv(), stdio: ["pipe", "pipe", "inherit"] });
    this.#statuses = createInterface({ input: this.#shell.stdout })[Symbol.asyncIterator]();
    this.#shell.stdin.on("error", () => {}); // the status of the command is missing, too
  }

  /** Its CPU time includes that of the commands. */
  get pid(): number {
    return this.#shell.pid ?? 0;
  }

  /** Writes the command's output to the file `output`. @throws Error if it fails */
  async run(words: readonly string[], input = "/dev/null"): Promise<void> {
    const quoted = words.map((word) => `'${word.replaceAll("'", String.raw`'\''`)}'`);
    this.#shell.stdin.write(`${quoted.join(" ")} <${input} >output 2>errors; echo $?\n`);
    const { value: status } = await this.#statuses.next();
    if (status !== "0") throw new Error(`status ${status}: ${this.read("errors") || this.read("output")}`);
  }

  read(file: string): string {
    return fs.readFileSync(path.join(this.#folder, file), "utf8");
  }

  write(file: string, lines: readonly string[]): void {
    fs.writeFileSync(path.join(this.#folder, file), `${lines.join("\n")}\n`);
  }

  remove(file: string): void {
    fs.rmSync(path.join(this.#folder, file), { recursive: true, force: true });
  }

  async close(): Promise<void> {
    this.#shell.stdin.end();
    await this.#statuses.next();
  }
}
