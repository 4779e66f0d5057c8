// Runs a program of this folder in the folder of the test, and sends it commands (commands.mjs).
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { expect } from "vitest";
import { PATIENT } from "../../support/patient.ts";
import { programEnv } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";

type Name = "application" | "guest";

export class Program {
  readonly #name: Name;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #answers: AsyncIterator<string>;
  readonly #stderr: Promise<string>;
  readonly #closed: Promise<unknown>;

  private constructor(name: Name) {
    const file = fileURLToPath(new URL(`${name}.mjs`, import.meta.url));
    this.#name = name;
    this.#child = spawn(process.execPath, [file], { cwd: folder, env: programEnv() });
    this.#child.stdin.on("error", () => {}); // `ask` reports why it has ended
    this.#answers = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
    this.#stderr = text(this.#child.stderr);
    this.#closed = once(this.#child, "close");
  }

  static async start(name: Name, access: "open" | "connect"): Promise<Program> {
    const program = new Program(name);
    await program.ask(access, PATIENT);
    return program;
  }

  /** @throws Error if the process has ended */
  async ask<Result>(command: string, ...args: readonly unknown[]): Promise<Result> {
    this.#child.stdin.write(`${JSON.stringify([command, ...args])}\n`);
    const answer = await this.#answers.next();
    if (answer.done === true) throw new Error(`the ${this.#name} has ended: ${await this.#stderr}`);
    return JSON.parse(answer.value) as Result;
  }

  /** Fails if it has printed a warning. */
  async close(): Promise<void> {
    this.#child.stdin.end();
    await this.#closed;
    expect({ status: this.#child.exitCode, stderr: await this.#stderr }).toEqual({ status: 0, stderr: "" });
  }
}
