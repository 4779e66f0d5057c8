// An operator's terminal: a shell in the folder of a test, with the usual ports to itself.
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { expect, onTestFailed } from "vitest";
import type { Explanation } from "../../../coordinator/diagnosis/explain.ts";
import { until } from "../../support/polling.ts";
import { programEnv } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { processWith, ROOT, unlessGone } from "../up/commands.ts";
import { privateNetwork } from "../up/private-network.ts";

/** Only a command that hangs takes this long. */
const LIMIT_MS = 120_000;
const SHOWN_CHARS_MAX = 1_500;
const STATUS_JSON = "./runtime status --json";
const KEYS = Array.from({ length: 40 }, (_, index) => `order:${index}`);

export interface Typed {
  /** Standard output and standard error. */
  readonly text: string;
  readonly status: number | null;
}

export interface Status {
  readonly status: string;
  readonly cluster?: string;
  readonly problems?: readonly Explanation[];
  readonly operations?: readonly { readonly endedAgoMs?: number }[];
  readonly slotsByLiveCopies?: readonly number[];
}

export class Terminal {
  readonly #wrapper: readonly string[];
  /** The files with the output of each command, and of what it has left in the background. */
  readonly #outputs: string[] = [];
  /** What was typed and printed, without the polls. */
  readonly #transcript: string[] = [];

  static async open(): Promise<Terminal> {
    for (const name of ["runtime", "node_server"]) fs.symlinkSync(path.join(ROOT, name), path.join(folder, name));
    fs.mkdirSync(path.join(folder, "terminal"));
    const terminal = new Terminal(await privateNetwork());
    onTestFailed(() => void process.stderr.write(terminal.#transcript.join("")));
    return terminal;
  }

  private constructor(wrapper: readonly string[]) {
    this.#wrapper = wrapper;
  }

  /** All that any process has written to the terminal. */
  get scrollback(): string {
    return this.#outputs.map((file) => fs.readFileSync(file, "utf8")).join("");
  }

  /** @param input What the operator answers to questions. */
  async type(script: string, input = ""): Promise<Typed> {
    const file = path.join(folder, "terminal", String(this.#outputs.length));
    this.#outputs.push(file);
    // A pipe would stay open as long as a server in the background.
    const output = fs.openSync(file, "a");
    const [program, ...words] = [...this.#wrapper, "sh", "-ec", script];
    const child = spawn(program, words, {
      cwd: folder,
      timeout: LIMIT_MS,
      env: programEnv(),
      stdio: ["pipe", output, output],
    });
    fs.closeSync(output);
    child.stdin?.on("error", () => {}).end(input); // most commands do not read it
    await once(child, "exit");
    const text = fs.readFileSync(file, "utf8");
    if (script !== STATUS_JSON) this.#transcript.push(`$ ${script}\n${text.slice(-SHOWN_CHARS_MAX)}`);
    return { text, status: child.exitCode };
  }

  /** @returns the output */
  async must(script: string, input?: string): Promise<string> {
    const { text, status } = await this.type(script, input);
    expect(status, `${script}\n${text}`).toBe(0);
    return text;
  }

  /** Starts servers in the background, and waits until they listen. */
  async start(...commands: readonly string[]): Promise<void> {
    await this.type(commands.map((command) => `${command} &`).join("\n"));
    await this.#listening(commands.length);
  }

  /**
   * Types printed commands, and waits until their servers listen. Before a node has locked its
   * directory, `status` cannot tell it from a stopped one.
   */
  async paste(commands: readonly string[], input?: string): Promise<void> {
    await this.must(commands.join("\n"), input);
    await this.#listening(commands.filter((command) => /(?:node_server|runtime serve) .*&$/.test(command)).length);
  }

  /** Waits for the servers of the last command. */
  async #listening(count: number): Promise<void> {
    const file = this.#outputs.at(-1) ?? "";
    const said = (): string => fs.readFileSync(file, "utf8");
    await until("the servers", () => (said().match(/^\w+ listening on /gm) ?? []).length >= count).catch(() =>
      expect.fail(`a server has not started:\n${said()}`),
    );
  }

  /** Kills the processes of this test that have one of these arguments. */
  async kill(...words: readonly string[]): Promise<void> {
    await until("their end", () => {
      const pids = words.flatMap((word) => processWith(word) ?? []);
      for (const pid of pids) unlessGone(() => process.kill(pid, "SIGKILL"));
      return pids.length === 0;
    });
  }

  async status(): Promise<Status> {
    const { text } = await this.type(STATUS_JSON);
    return JSON.parse(/^\{.*\}$/m.exec(text)?.[0] ?? text) as Status;
  }

  /** Gives every key this value. */
  async write(value: string): Promise<void> {
    await this.must("./runtime shell", KEYS.map((key) => `put ${key} ${value}\n`).join(""));
  }

  /** The keys that do not have this value. */
  async keysWithout(value: string): Promise<string[]> {
    const lines = (await this.must("./runtime export -")).match(/^\{.*\}$/gm) ?? [];
    const entries = lines.map((line) => JSON.parse(line) as { readonly key: string; readonly value: string });
    return KEYS.filter((key) => !entries.some((entry) => entry.key === key && entry.value === value));
  }
}
