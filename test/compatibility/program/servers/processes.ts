// Starts `./runtime` and `./node_server`, and notes the commands, options and exit statuses.
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import type * as Commander from "commander";
import type * as Flags from "../../../../coordinator/cli/flags.ts";
import type { CommandSpec } from "../../../../coordinator/shell/command.ts";
import type * as Config from "../../../../storage-node/config.ts";
import { ask, isOffered, offer, PATIENCE_MS, use } from "../answers.ts";
import { BUILD, importOfBuild, packageOfBuild, readOfBuild } from "../build.ts";

type Name = "runtime" | "node_server";

export interface Surroundings {
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly input?: string;
}

export interface Running {
  readonly child: ChildProcessWithoutNullStreams;
  readonly output: () => string;
  /** The exit status, or the signal. */
  readonly ended: Promise<number | string>;
  readonly stop: () => Promise<number | string>;
}

const UNAVAILABLE = 3;
const ports = process.argv.slice(3).map(Number);
const children = new Set<ChildProcessWithoutNullStreams>();
let shellCommands: readonly CommandSpec[] = [];
process.on("SIGTERM", () => process.exit(1));
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));

export async function offerCommandLines(): Promise<void> {
  const flags = await importOfBuild<typeof Flags>("dist/coordinator/cli/flags.js");
  const config = await importOfBuild<typeof Config>("dist/storage-node/config.js");
  offer(...flags.PROGRAM_COMMAND_NAMES.map((name) => `runtime ${name}`));
  offer(...optionsOf(() => flags.parseInvocation([])).map((option) => `runtime ${option}`));
  offer(...optionsOf(() => config.parseConfig(["1"])).map((option) => `node_server ${option}`));
  const statuses = /type ExitStatus = (.*);/.exec(readOfBuild("coordinator/shell/failure.ts"))?.[1] ?? "unknown";
  offer(...statuses.split(" | ").map((status) => `runtime ends with ${status}`));
  const catalogue = "dist/coordinator/shell/commands/catalogue.js";
  shellCommands = (await importOfBuild<{ COMMANDS: CommandSpec[] }>(catalogue)).COMMANDS;
  for (const { name, aliases = [], options = [] } of shellCommands) {
    offer(...[name, ...aliases].map((word) => `shell ${word}`));
    offer(...options.map((option) => `shell ${name} --${option.name}`));
  }
  const command = await importOfBuild<{ RECORD_ACTIONS?: string[] }>("dist/coordinator/shell/command.js");
  offer(...(command.RECORD_ACTIONS ?? []).map((action) => `shell records ${action}`));
}

/** The options of the commander program that a function parses with. Hidden ones are internal. */
function optionsOf(parseSomething: () => void): string[] {
  const { prototype } = packageOfBuild<typeof Commander>("commander").Command;
  const parse = Reflect.get(prototype, "parse");
  const options: Commander.Option[] = [];
  prototype.parse = function (...args) {
    options.push(...this.options);
    return parse.apply(this, args);
  };
  parseSomething();
  prototype.parse = parse;
  return options.filter(({ hidden }) => !hidden).map(({ long }) => String(long));
}

export function useShellCommand(words: readonly string[]): void {
  const line = `${words.join(" ")} `;
  if (words[0] === "records" && words[2] !== undefined) use(`shell records ${words[2]}`);
  for (const { name, aliases = [] } of shellCommands) {
    const typed = [name, ...aliases].find((word) => line.startsWith(`${word} `));
    if (typed !== undefined) use(`shell ${typed}`, ...words.filter(isOption).map((word) => `shell ${name} ${word}`));
  }
}

function isOption(word: string): boolean {
  return word.startsWith("--");
}

/** Whether the build has an election timeout. Without one, a stall makes its cluster unavailable. */
export function isPatient(): boolean {
  return isOffered("runtime --election-timeout");
}

/** @param line The arguments, separated by spaces. */
export function start(name: Name, line: string, { cwd, env, input }: Surroundings = {}): Running {
  const args = line.split(" ").filter((word) => word !== "");
  use(`${name} ${args[0]}`.replace(/\d+$/, "<port>"), ...args.filter(isOption).map((option) => `${name} ${option}`));
  if (name === "runtime") useShellCommand(args);
  // It does not count as used, because an answer that uses something new is not compared.
  const patience =
    isPatient() && ["serve", "up"].includes(args[0] ?? "") ? ["--election-timeout", String(PATIENCE_MS)] : [];
  const child = spawn(process.execPath, [path.join(BUILD, name), ...args, ...patience], {
    cwd,
    env: { ...process.env, HOLDFAST_SKIP_BUILD: "1", NO_COLOR: "1", ...env },
  });
  children.add(child);
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  child.stderr.resume();
  child.stdin.on("error", () => {}); // a refused command does not read its input
  if (input !== undefined) child.stdin.end(input);
  const ended = once(child, "close").then(([status, signal]) => {
    children.delete(child);
    use(`${name} ends with ${status}`);
    return (status ?? signal) as number | string;
  });
  return { child, output: () => output, ended, stop: () => (child.kill("SIGTERM"), ended) };
}

export interface Ended {
  readonly status: number | string;
  readonly output: string;
}

/** Repeats a command while a release without an election timeout is unavailable. */
export async function run(name: Name, line: string, surroundings: Surroundings = {}): Promise<Ended> {
  const deadline = performance.now() + PATIENCE_MS;
  for (;;) {
    const { ended, output } = start(name, line, { input: "", ...surroundings });
    const status = await ended;
    if (isPatient() || status !== UNAVAILABLE || performance.now() > deadline) return { status, output: output() };
  }
}

/** Each line as a document if it is JSON, and else as text. */
export function linesOf(output: string): unknown[] {
  const lines = output.split("\n").filter((line) => line !== "");
  return lines.map((line) => {
    try {
      return JSON.parse(line) as unknown;
    } catch {
      return line;
    }
  });
}

/** Records the exit status, and the output if it is JSON. Other output is for people. */
export async function askRun(name: Name, line: string, surroundings?: Surroundings): Promise<void> {
  await ask(`${name} ${line.replace(/(?:127\.0\.0\.1:)?\b\d{5}\b/g, "<port>").replace(/\S*\//g, "")}`, async () => {
    const { status, output } = await run(name, line, surroundings);
    return line.includes("--json") ? { status, output: linesOf(output) } : { status };
  });
}

/** The next of the ports that the program was given. */
export function freePort(): number {
  const port = ports.shift();
  if (port === undefined) throw new Error("the program needs more ports: raise PORTS in run.ts");
  return port;
}
