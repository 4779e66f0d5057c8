// A cluster as in containers: three nodes and two coordinators with TLS and a token, each on its
// own host, and an operator's shell on another. All use one port, so a wrong name finds a listener.
//
// The shell always has the right names and secrets, and so cannot notice a cause by itself.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { LogPipe } from "../../support/processes/log-pipe.ts";
import { type Ended, killProcess, type NodeProcess, startProgram } from "../../support/processes/node-process.ts";
import { Network } from "./network.ts";
import { COORDINATORS, type Member, MEMBERS, type Node, NODES } from "./program.ts";
import { DOMAIN, type SecretFiles, Secrets } from "./secrets.ts";

/** The folder of another built checkout. Default: this one. */
export const BUILD = process.env["BUILD"] && path.resolve(process.env["BUILD"]);
export const ELECTION_TIMEOUT_MS = 2_000;
const PORT = 7401;

/** The node and the coordinator of another cluster, which has the same secrets. */
const STRANGERS = ["n9", "c9"] as const;
const SERVERS = [...MEMBERS, ...STRANGERS] as const;

export type Server = (typeof SERVERS)[number];

export function isNode(server: Server): server is Node | "n9" {
  return server.startsWith("n");
}

export class Site implements AsyncDisposable {
  readonly #folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-surroundings-"));
  readonly network = new Network(this.#folder, [...SERVERS, "shell"]);
  readonly secrets = new Secrets();
  /** The commands of the operator, with their output. */
  readonly transcript: string[] = [];
  /** Every answer of a leader to `status`, in order. */
  readonly answers: StatusAnswer[] = [];
  readonly #logs = new Map<Server, LogPipe>();
  readonly #running = new Map<Server, NodeProcess>();
  readonly #started: NodeProcess[] = [];
  readonly #moved = new Set<Server>();
  /** Where the members find a member's name, if that is wrong. */
  readonly #misdirected = new Map<Server, Server | "nowhere">();

  async boot(): Promise<void> {
    await this.network.create();
    this.#publishNames();
    for (const host of [...SERVERS, "shell"] as const) {
      fs.mkdirSync(path.join(this.#folder, host));
      this.writeSecrets(host, this.secrets.right);
    }
    await Promise.all(NODES.map((node) => this.start(node)));
  }

  /** As of the latest answer. */
  get leader(): Member {
    return COORDINATORS.find((each) => this.addressOf(each) === this.answers.at(-1)?.leader?.address) ?? "c1";
  }

  addressOf(server: Server): string {
    return `${this.#nameOf(server)}:${PORT}`;
  }

  logOf(server: Server): LogPipe {
    const log = this.#logs.get(server) ?? new LogPipe(path.join(this.#folder, `${server}.log`));
    this.#logs.set(server, log);
    return log;
  }

  /** Undefined if the process has not ended, or was told to. */
  exitOf(server: Server): number | string | undefined {
    const child = this.#running.get(server)?.child;
    return child?.exitCode ?? child?.signalCode ?? undefined;
  }

  /** Resolves when the process listens, or has ended. */
  async start(server: Server): Promise<void> {
    const program = isNode(server) ? "node_server" : "runtime";
    const started = this.#spawn(server, program, this.#argumentsOf(server), this.logOf(server).wrapper);
    this.#running.set(server, started);
    await started.ready.catch(() => {});
  }

  async stop(server: Server, signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    const running = this.#running.get(server);
    this.#running.delete(server);
    if (running) await killProcess(running, signal);
  }

  /** The process resumes afterwards, also if it was told to stop meanwhile. */
  async suspend(server: Server, ms: number): Promise<void> {
    const child = this.#running.get(server)?.child;
    child?.kill("SIGSTOP");
    await sleep(ms);
    child?.kill("SIGCONT");
  }

  /** Replaces each file atomically. Deletes those that are empty. */
  writeSecrets(host: Server | "shell", files: SecretFiles): void {
    for (const [name, text] of Object.entries(files)) {
      const file = path.join(this.#folder, host, name);
      fs.writeFileSync(`${file}.new`, text, { mode: 0o600 });
      if (text === "") fs.rmSync(file);
      else fs.renameSync(`${file}.new`, file);
    }
  }

  /** Lets the name of a member point to a host, or to none. */
  point(member: Member, target: Server | "nowhere"): void {
    this.#misdirected.set(member, target);
    this.#publishNames();
  }

  /** Gives a node a new name for its next start. The old one is gone. */
  rename(node: Node): void {
    this.#moved.add(node);
    this.#publishNames();
  }

  /** Runs a command of the operator. */
  async run(command: string): Promise<Ended> {
    const connect = COORDINATORS.map((each) => this.addressOf(each)).join();
    const ended = await this.#spawn("shell", "runtime", `${command} --connect ${connect}`).ended;
    this.transcript.push(`$ ${command}\n${ended.stdout}${ended.stderr}`);
    return ended;
  }

  /** @returns the answer of the leader, or else what the command has printed */
  async status(options = ""): Promise<StatusAnswer | string> {
    const { code, stdout, stderr } = await this.run(`status --json ${options}`);
    const answer = code === 0 ? (JSON.parse(stdout) as StatusAnswer) : undefined;
    if (answer?.role !== "leader") return stdout + stderr;
    this.answers.push(answer);
    return answer;
  }

  /** Kills all processes. @returns all that they have printed */
  async shutDown(): Promise<string> {
    this.#running.clear();
    const ended = await Promise.all(this.#started.map((started) => killProcess(started)));
    for (const log of this.#logs.values()) log.resume();
    const logs = [...this.#logs.values()].map((log) => log.text);
    return [...ended.map(({ stdout, stderr }) => stdout + stderr), ...logs].join("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.shutDown();
    for (const log of this.#logs.values()) log[Symbol.dispose]();
    await this.network[Symbol.asyncDispose]();
    fs.rmSync(this.#folder, { recursive: true, force: true });
  }

  #spawn(host: Server | "shell", program: "node_server" | "runtime", line: string, log: readonly string[] = []) {
    const wrapper = [...this.network.enter(host), "env", `HOLDFAST_SECRETS=${host}`, ...log];
    const started = startProgram(program, line.split(/ +/), this.#folder, wrapper, BUILD || undefined);
    this.#started.push(started);
    return started;
  }

  #argumentsOf(server: Server): string {
    const isStranger = STRANGERS.some((each) => each === server);
    const seeds = (isStranger ? STRANGERS : MEMBERS).filter((other) => isNode(other) !== isNode(server));
    const joins = seeds.map((seed) => `--join ${this.addressOf(seed)}`).join(" ");
    const common = `--host 0.0.0.0 --advertise ${this.addressOf(server)} ${joins}`;
    // The stranger has the id of a member, as in a staging cluster.
    if (isNode(server)) return `${PORT} --id ${isStranger ? "n1" : server} --data-dir data/${server} ${common}`;
    const own = `--cluster-file data/${server}/cluster.json${server === "c2" ? "" : " --create"}`;
    return `serve --port ${PORT} --no-http --election-timeout ${ELECTION_TIMEOUT_MS} ${own} ${common}`;
  }

  #nameOf(server: Server): string {
    return `${server}${this.#moved.has(server) ? "-moved" : ""}.${DOMAIN}`;
  }

  #publishNames(): void {
    const right = new Map(SERVERS.map((server) => [this.#nameOf(server), server]));
    const drawn = new Map(right);
    for (const [member, target] of this.#misdirected)
      if (target === "nowhere") drawn.delete(this.#nameOf(member));
      else drawn.set(this.#nameOf(member), target);
    for (const member of MEMBERS) this.network.setNames(member, drawn);
    for (const host of [...STRANGERS, "shell"] as const) this.network.setNames(host, right);
  }
}
