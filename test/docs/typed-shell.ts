// Holdfast's shell as a reader sees it. With a pipe for its input, the shell prints no prompts,
// notices or hints, so `script` from util-linux gives it a pseudo-terminal.
import fs from "node:fs";
import path from "node:path";
import { stripVTControlCharacters } from "node:util";
import { expect } from "vitest";
import { soon, until } from "../support/polling.ts";
import type { Running, Terminal } from "./terminal.ts";

/** The `script` of macOS has other options. */
export const HAS_SCRIPT = process.platform === "linux";

const ESCAPE = "\u001b";
/** A progress bar is drawn between saving and restoring the cursor, and then erased. */
const PROGRESS_BAR = new RegExp(`${ESCAPE}7[^]*?${ESCAPE}8`, "g");
/** A notice erases the prompt, and takes its line. */
const ERASED = new RegExp(String.raw`^.*${ESCAPE}\[1G`, "gm");
/** A notice can come at any time. On a busy machine, a rebalance also says that it waits. */
const ASIDE = /^(?:\* |Note: waiting: ).*\n/gm;
const ENDED = "The program has ended with status 0.";

export class TypedShell {
  readonly #running: Running;
  readonly #keyboard: string;

  private constructor(running: Running, keyboard: string) {
    this.#running = running;
    this.#keyboard = keyboard;
  }

  /** Returns at the first prompt. The shell ends with the terminal. */
  static async start(terminal: Terminal, command: string): Promise<TypedShell> {
    await terminal.shell("mkfifo keyboard");
    const script = `stty cols 200; NO_COLOR=1 ${command} && echo "${ENDED}"`;
    // With `<>`, the input does not end when a writer closes the pipe.
    const running = terminal.start(`script -qec '${script}' /dev/null <> keyboard`);
    const shell = new TypedShell(running, path.join(terminal.folder, "keyboard"));
    await soon(() => expect(shell.#screen()).toMatch(/\n> $/));
    return shell;
  }

  /** @returns the line with its prompt, and what is printed before the next prompt */
  async type(line: string): Promise<string> {
    const start = this.#screen().lastIndexOf("\n") + 1;
    fs.writeFileSync(this.#keyboard, `${line}\r`);
    return await until(`the prompt after ${line}`, () => /^> .+\n[^]*(?=^> $)/m.exec(this.#screen().slice(start))?.[0]);
  }

  /** Types the commands of a transcript, and expects its answers. It waits for its notices. */
  async replay(transcript: string): Promise<void> {
    for (const step of transcript.split(/^(?=> )/m)) {
      const [, command] = /^> (.*)/.exec(step) ?? [];
      if (command !== undefined) {
        const check = async (): Promise<void> =>
          expect((await this.type(command)).replace(ASIDE, "")).toBe(step.replace(ASIDE, ""));
        // On a busy machine, these three may report that a node has not answered in time.
        await (/^(?:put|show|stats)\b/.test(command) ? soon(check) : check());
      }
      for (const notice of step.match(ASIDE) ?? []) await soon(() => expect(this.#screen()).toContain(notice));
    }
  }

  async exit(): Promise<void> {
    fs.writeFileSync(this.#keyboard, "exit\r");
    await soon(() => expect(this.#screen()).toContain(ENDED));
  }

  #screen(): string {
    const drawn = this.#running.printed().replaceAll("\r", "").replace(PROGRESS_BAR, "").replace(ERASED, "");
    return stripVTControlCharacters(drawn);
  }
}
