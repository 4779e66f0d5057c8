// The three machines of deploy/README.md as real processes on one core, with a token and TLS. db1
// and db2 have a coordinator and a node, and db3 a node. The Redis port runs beside its application.
import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";
import type { TlsMaterial } from "../../../shared/net/sockets.ts";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { type Authority, materialOf } from "../certificates.ts";
import { PATIENT_FLAGS } from "../patient.ts";
import { soon } from "../polling.ts";
import { freePortRange } from "../ports.ts";
import { killProcess, type NodeProcess, startProgram } from "./node-process.ts";

export const TOKEN = "the-token-of-three-machines";

export type Machine = 1 | 2 | 3;
export type Unit = "node" | "coordinator";

const PORT_OFFSETS = { node: 0, coordinator: 3, http: 5, redis: 7 };
const PORTS = 8;

/** In the order in which systemd starts them. */
export function unitsOf(machine: Machine): Unit[] {
  return machine === 3 ? ["node"] : ["node", "coordinator"];
}

export class Machines {
  /** The folder of the release that processes start with. Undefined: this one. */
  build: string | undefined;
  readonly tls: TlsMaterial;
  readonly #folder: string;
  readonly #firstPort: number;
  /** The options of every process. Empty with HOLDFAST_SECRETS. */
  #security: readonly string[];
  #environment: readonly string[] = [];
  readonly #running = new Map<string, NodeProcess>();

  private constructor(folder: string, firstPort: number, authority: Authority) {
    const files = authority.issue();
    this.#folder = folder;
    this.#firstPort = firstPort;
    this.tls = materialOf(files);
    this.#security = ["--token-file", "token", "--tls-ca", files.ca, "--tls-cert", files.cert, "--tls-key", files.key];
    fs.writeFileSync(path.join(folder, "token"), TOKEN, { mode: 0o600 });
  }

  static async start(folder: string, authority: Authority, build?: string): Promise<Machines> {
    const machines = new Machines(folder, await freePortRange(PORTS), authority);
    machines.build = build;
    await machines.#boot();
    return machines;
  }

  /** With the folder as HOLDFAST_SECRETS. */
  static async startWithSecrets(folder: string, authority: Authority): Promise<Machines> {
    const machines = new Machines(folder, await freePortRange(PORTS), authority);
    for (const [name, pem] of Object.entries(machines.tls))
      fs.writeFileSync(path.join(folder, `${name}.pem`), pem, { mode: 0o600 });
    machines.#security = [];
    machines.#environment = ["env", `HOLDFAST_SECRETS=${folder}`];
    await machines.#boot();
    return machines;
  }

  async #boot(): Promise<void> {
    await Promise.all(([1, 2, 3] as const).map((machine) => this.start(machine, "node")));
    await this.start(1, "coordinator");
    await this.#untilCreated();
    await this.start(2, "coordinator");
    await this.wait();
  }

  /** One for each process. */
  get logs(): string[] {
    return [...this.#running.values()].map(({ said }) => said());
  }

  logOf(machine: Machine, unit: Unit): string | undefined {
    return this.#running.get(`${unit} ${machine}`)?.said();
  }

  portOf(kind: keyof typeof PORT_OFFSETS, machine: Machine = 1): number {
    return this.#firstPort + PORT_OFFSETS[kind] + machine - 1;
  }

  get coordinators(): string[] {
    return ([1, 2] as const).map((machine) => `127.0.0.1:${this.portOf("coordinator", machine)}`);
  }

  async start(machine: Machine, unit: Unit, ...nodeFlags: string[]): Promise<void> {
    const started = unit === "node" ? this.#startNode(machine, nodeFlags) : this.#startCoordinator(machine);
    this.#running.set(`${unit} ${machine}`, started);
    await started.ready;
  }

  async stop(machine: Machine, unit: Unit, signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    await killProcess(this.#running.get(`${unit} ${machine}`) as NodeProcess, signal);
  }

  async startRedis(): Promise<void> {
    await this.startClient(`redis --port ${this.portOf("redis")}`);
  }

  /** Starts a command that keeps running, such as `follow backup`. */
  async startClient(command: string): Promise<void> {
    const started = this.#serve("runtime", `${command} --connect ${this.coordinators.join()}`);
    this.#running.set(command, started);
    await started.ready;
  }

  /** Runs `status --wait`. @returns the machine of the leader */
  async wait(): Promise<Machine> {
    const { leader } = await this.status("--wait");
    return (this.coordinators.indexOf(leader?.address ?? "") + 1) as Machine;
  }

  async #untilCreated(): Promise<void> {
    await soon(async () => assert.equal((await this.status()).nodes.length, 3));
  }

  async status(...options: string[]): Promise<StatusAnswer> {
    const words = ["status", ...options, "--json", "--connect", this.coordinators.join(), ...this.#security];
    const { code, stdout } = await startProgram("runtime", words, this.#folder, this.#environment).ended;
    assert.equal(code, 0, stdout);
    return JSON.parse(stdout) as StatusAnswer;
  }

  #startNode(machine: Machine, flags: readonly string[]): NodeProcess {
    const own = `${this.portOf("node", machine)} --data-dir db${machine}/node --id db${machine} --zone z${machine}`;
    return this.#serve("node_server", [[own, ...this.coordinators].join(" --join "), ...flags].join(" "));
  }

  #startCoordinator(machine: Machine): NodeProcess {
    const ports = `--port ${this.portOf("coordinator", machine)} --http ${this.portOf("http", machine)}`;
    const own = `serve ${ports} --cluster-file db${machine}/cluster.json${machine === 1 ? " --create" : ""}`;
    const nodes = ([1, 2, 3] as const).map((other) => `127.0.0.1:${this.portOf("node", other)}`);
    return this.#serve("runtime", [[own, ...nodes].join(" --join "), ...PATIENT_FLAGS].join(" "));
  }

  #serve(program: "node_server" | "runtime", line: string): NodeProcess {
    const [, core = "0"] = /Cpus_allowed_list:\s*(\d+)/.exec(fs.readFileSync("/proc/self/status", "utf8")) ?? [];
    const words = [...line.split(" "), ...this.#security];
    return startProgram(
      program,
      words,
      this.#folder,
      [...this.#environment, "taskset", "--cpu-list", core],
      this.build,
    );
  }
}
