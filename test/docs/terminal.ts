// A reader's terminal: a folder in which the commands of the manual run as they are written.
//
// It has `./runtime` and `./node_server` as in a clone, and `holdfast`, `holdfast-node` and `npx` as
// after an installation. Other tests run concurrently, so each port of the manual becomes a free one.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect } from "vitest";
import { PATIENT_FLAGS } from "../support/patient.ts";
import { freePort, freePortRange } from "../support/ports.ts";
import { buildProgram, programEnv } from "../support/processes/node-process.ts";
import { type CodeBlock, codeBlocks, sectionOf } from "./markdown.ts";

export const ROOT = fileURLToPath(new URL("../../", import.meta.url));

/** Of nodes, of coordinators, of their HTTP, of the Redis port, and of a real Redis. */
const PORTS = [5001, 5002, 5003, 5004, 5005, 7401, 7402, 8001, 8002, 8005, 6379, 6390];
const PORT = new RegExp(String.raw`\b(?:${PORTS.join("|")})\b`, "g");
const NODES_OF_UP = 3;
/** After a prompt, or in a block without prompts. */
const COMMAND = /(?<=^ *\$ ).*|^(?:holdfast|holdfast-node|redis-cli) .*/gm;

export interface Example extends CodeBlock {
  /** `page:line` */
  readonly at: string;
}

/** A command that keeps running, until it is disposed of. */
export interface Running extends AsyncDisposable {
  /** Its standard output so far. @throws Error with its standard error, if it has failed */
  printed(): string;
  stop(signal?: NodeJS.Signals): Promise<void>;
}

/**
 * @param link A page, or one of its sections, such as `docs/operations.md#zones`.
 * @param root The folder with the README and `docs`.
 */
export function examplesOf(link: string, root = ROOT): Example[] {
  const [page = "", anchor] = link.split("#");
  const whole = fs.readFileSync(path.join(root, page), "utf8");
  const text = anchor === undefined ? whole : sectionOf(whole, anchor);
  return codeBlocks({ path: page, text }).map((block) => ({ ...block, at: `${link}:${block.line}` }));
}

/** All `ts` blocks of a page, joined into one. */
export function programOf(page: string, root = ROOT): Example {
  const blocks = examplesOf(page, root).filter(({ language }) => language === "ts");
  return { language: "ts", text: blocks.map(({ text }) => text).join("\n"), line: 1, at: page };
}

/** The commands in all blocks of a page. It takes their number, so that a new one gets a test. */
export function commandsOf(page: string, count: number): string[] {
  const blocks = examplesOf(page).map(({ text }) => text.replaceAll("\\\n", ""));
  const commands = blocks.join("").match(COMMAND) ?? [];
  expect(commands).toHaveLength(count);
  return commands;
}

export class Terminal implements AsyncDisposable {
  readonly folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-docs-"));
  readonly #ports = new Map<string, number>();
  readonly #running: Running[] = [];

  /** @param options `redis`: `up` also starts a Redis port. */
  static async open({ redis = false } = {}): Promise<Terminal> {
    buildProgram();
    const terminal = new Terminal();
    for (const port of PORTS) terminal.#ports.set(String(port), await freePort());
    terminal.#install(redis, await freePortRange(NODES_OF_UP));
    return terminal;
  }

  #install(redis: boolean, nodePort: number): void {
    for (const name of ["bin", "node_modules"]) fs.mkdirSync(path.join(this.folder, name));
    fs.symlinkSync(ROOT, path.join(this.folder, "node_modules/holdfast"));
    for (const name of ["node_modules/@opentelemetry", "node_modules/bullmq"])
      fs.symlinkSync(path.join(ROOT, name), path.join(this.folder, name));
    // The defaults of `serve` are those of a standby beside `up`. Later options override them.
    const patient = PATIENT_FLAGS.join(" ");
    const ofUp = this.withOwnPorts(`--port 7401 --http 8001 ${redis ? "--redis 6379" : ""}`);
    const script = `case "$1" in
  up) set -- "$@" ${ofUp} --node-port ${nodePort} ${patient} ;;
  serve) shift; set -- serve ${this.withOwnPorts("--port 7402 --http 8002")} ${patient} "$@" ;;
esac
exec "$NODE" "$ROOT/runtime" "$@"`;
    for (const name of ["runtime", "bin/holdfast"]) this.writeCommand(name, script);
    for (const name of ["node_server", "bin/holdfast-node"])
      this.writeCommand(name, 'exec "$NODE" "$ROOT/node_server" "$@"');
    this.writeCommand("bin/npx", 'exec "$@"');
  }

  writeCommand(name: string, script: string): void {
    fs.writeFileSync(path.join(this.folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }

  withOwnPorts(text: string): string {
    return text.replaceAll(PORT, (port) => String(this.#ports.get(port)));
  }

  commandsOf(page: string, count: number): string[] {
    return commandsOf(page, count).map((command) => this.withOwnPorts(command));
  }

  /** @returns everything that was printed. @throws Error with the same where the command failed */
  async run(command: string, args: readonly string[]): Promise<string> {
    try {
      return (await promisify(execFile)(command, args, this.#options())).stdout;
    } catch (error) {
      const { message, stdout } = error as Error & { stdout: string };
      throw new Error(message + stdout, { cause: error }); // the compiler reports on standard output
    }
  }

  shell(script = "false"): Promise<string> {
    return this.run("bash", ["-eo", "pipefail", "-c", script]);
  }

  start(command = "false"): Running {
    const script = `exec ${command.replace(/ &$/, "")}`;
    const child = spawn("bash", ["-c", script], { ...this.#options(), stdio: ["ignore", "pipe", "pipe"] });
    const ended = once(child, "close");
    let [printed, logged] = ["", ""];
    child.stdout.setEncoding("utf8").on("data", (text: string) => (printed += text));
    child.stderr.setEncoding("utf8").on("data", (text: string) => (logged += text));
    const running: Running = {
      printed() {
        if (child.exitCode) throw new Error(`${command} has failed: ${logged}`);
        return printed;
      },
      async stop(signal) {
        child.kill(signal);
        await ended;
      },
      [Symbol.asyncDispose]: () => running.stop(),
    };
    this.#running.push(running);
    return running;
  }

  /** Ends all that runs here, and deletes the folder. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#running.map((running) => running.stop("SIGKILL")));
    if (fs.existsSync(path.join(this.folder, "data/up"))) await this.shell("holdfast down");
    fs.rmSync(this.folder, { recursive: true, force: true });
  }

  #options(): { readonly cwd: string; readonly env: NodeJS.ProcessEnv } {
    const { folder } = this;
    const PATH = `${folder}/bin:${process.env["PATH"]}`;
    const env = { ...programEnv(), PATH, ROOT, NODE: process.execPath, HOME: folder };
    return { cwd: folder, env };
  }
}
