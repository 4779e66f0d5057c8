// A cluster of real processes in a temporary directory. Tests can kill its storage nodes and
// coordinators, and start them again.
//
// Each process keeps its port, so that it can be restarted there.
//
// The coordinators are called `first`, `second` and so on. Requests go to the one that leads.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { openSession, type Session } from "../../../shared/client/connection/session.ts";
import { KvError } from "../../../shared/errors.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { AnswerTo } from "../../../shared/protocol/client-messages.ts";
import type { CoordinatorRole } from "../../../shared/protocol/answers/status.ts";
import { ELECTION_TIMEOUT_MS, PATIENT } from "../patient.ts";
import { until } from "../polling.ts";
import { freePort } from "../ports.ts";
import { buildProgram, type Ended, killProcess, type NodeProcess, startProgram } from "./node-process.ts";

const NODE_IDS = ["A", "B", "C", "D", "E", "F", "G"];
const COORDINATORS = ["first", "second", "third"];
const FIRST = "first";
const CALL_TIMEOUT_MS = 30_000;
/** Rebalancing pauses while clients are busy, and takes long on a slow machine. */
const REBALANCED_MS_MAX = 240_000;
/**
 * In the search for the leader, coordinators that do not answer in this time are skipped. They may
 * be suspended.
 */
const HELLO_TIMEOUT_MS = 500;

type Request = Parameters<Session["call"]>[0];

export interface ClusterOptions {
  /** Storage nodes to start and add: A, B, C, … Default 3. */
  readonly nodes?: number;
  /** Zones of the nodes, which take turns: with two of them, A and C are in the first. */
  readonly zones?: readonly string[];
  /** Weights with which the operator adds the first nodes. Default: none. */
  readonly weights?: readonly number[];
  /** Replicas of each key. Default: that of the program. */
  readonly rf?: number;
  /** Coordinators to start, of which one leads. Default 1. */
  readonly coordinators?: number;
  /** Whether all coordinators use the same cluster file. Default: each has its own, and joins. */
  readonly oneClusterFile?: boolean;
  /** `--state` of the coordinators. */
  readonly state?: string;
  /** HTTP port of the first coordinator. Default: no HTTP. */
  readonly http?: number;
  /** `--max-value` of the coordinators. Default: that of the program. */
  readonly valueBytesMax?: number;
  /**
   * `--election-timeout`. Default: one that no slow machine reaches, but none for another build,
   * which may lack the option.
   */
  readonly electionTimeoutMs?: number;
  /** Folder of another build, whose programs are started in place of ours. */
  readonly build?: string | undefined;
}

interface Member {
  readonly port: number;
  process: NodeProcess;
}

const open = new Set<ClusterProcess>();

/** Kills all clusters and removes their directories. @param but A cluster that stays */
export async function closeClusters(but?: ClusterProcess): Promise<void> {
  await Promise.all([...open].filter((cluster) => cluster !== but).map((cluster) => cluster.close()));
}

export class ClusterProcess {
  /** Has the data of all processes. Removed by `close`. */
  readonly folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-cluster-"));
  readonly #nodes = new Map<string, Member>();
  readonly #coordinators = new Map<string, Member>();
  readonly #oneClusterFile: boolean;
  readonly #zones: readonly string[];
  readonly #state: readonly string[];
  readonly #http: readonly string[];
  readonly #maxValue: readonly string[];
  readonly #electionTimeoutMs: number | undefined;
  /** Folder of the build that is started from now on. Undefined: ours. */
  build: string | undefined;

  private constructor(options: ClusterOptions) {
    const { oneClusterFile = false, state, http, valueBytesMax, build, zones = [] } = options;
    this.#electionTimeoutMs = options.electionTimeoutMs;
    this.#zones = zones;
    this.build = build;
    this.#oneClusterFile = oneClusterFile;
    this.#http = http === undefined ? ["--no-http"] : ["--http", String(http)];
    this.#state = state === undefined ? [] : ["--state", state];
    this.#maxValue = valueBytesMax === undefined ? [] : ["--max-value", String(valueBytesMax)];
  }

  /** Starts the processes, and adds the nodes. They run until `closeClusters`. */
  static async start(options: ClusterOptions = {}): Promise<ClusterProcess> {
    buildProgram();
    const cluster = new ClusterProcess(options);
    open.add(cluster);
    const ids = NODE_IDS.slice(0, options.nodes ?? 3);
    await Promise.all([cluster.startCoordinator(), ...ids.map((id) => cluster.startNode(id))]);
    for (const [at, id] of ids.entries()) await cluster.addNode(id, options.weights?.[at]);
    if (options.rf !== undefined) await cluster.setReplica(options.rf);
    for (const name of COORDINATORS.slice(1, options.coordinators ?? 1)) await cluster.startCoordinator(name);
    await cluster.standbys((options.coordinators ?? 1) - 1);
    return cluster;
  }

  /** The address of the first coordinator. */
  get address(): string {
    return this.addressOfCoordinator(FIRST);
  }

  /** The addresses of all coordinators. */
  get addresses(): string[] {
    return this.coordinatorNames.map((name) => this.addressOfCoordinator(name));
  }

  /** The first coordinator. */
  get coordinator(): NodeProcess {
    return this.coordinatorOf(FIRST);
  }

  get coordinatorNames(): string[] {
    return [...this.#coordinators.keys()];
  }

  coordinatorOf(name: string): NodeProcess {
    return this.#coordinator(name).process;
  }

  addressOfCoordinator(name: string): string {
    return `127.0.0.1:${this.#coordinator(name).port}`;
  }

  clusterFileOf(name: string): string {
    return path.join(this.folder, this.#clusterFile(name));
  }

  /** Deletes the cluster file and the voter record of a coordinator, which must not be running. */
  forgetCluster(name: string): void {
    for (const suffix of ["", ".voter"]) fs.rmSync(`${this.clusterFileOf(name)}${suffix}`, { force: true });
  }

  get nodeIds(): string[] {
    return [...this.#nodes.keys()];
  }

  addressOf(id: string): string {
    return `127.0.0.1:${this.#member(id).port}`;
  }

  node(id: string): NodeProcess {
    return this.#member(id).process;
  }

  dataOf(id: string): string {
    return path.join(this.folder, id);
  }

  /** The zone of a node. Undefined: it has none. */
  zoneOf(id: string): string | undefined {
    return this.#zones[NODE_IDS.indexOf(id) % this.#zones.length];
  }

  /**
   * Starts a new node, or restarts one with its port and data. Does not add it to the cluster.
   * @param wrapper A command that runs the node, such as strace
   */
  async startNode(id: string, wrapper: readonly string[] = [], flags: readonly string[] = []): Promise<void> {
    const port = this.#nodes.get(id)?.port ?? (await freePort());
    const zone = this.zoneOf(id);
    const args = [String(port), "--data-dir", id, "--id", id, ...(zone === undefined ? [] : ["--zone", zone])];
    const process = startProgram("node_server", [...args, ...flags], this.folder, wrapper, this.build);
    this.#nodes.set(id, { port, process });
    await process.ready;
  }

  /**
   * Starts a new coordinator, or restarts one with its port and cluster file. All but the first use
   * `--join`.
   */
  async startCoordinator(name = FIRST, join: readonly string[] = this.#joinedBy(name)): Promise<void> {
    const port = this.#coordinators.get(name)?.port ?? (await freePort());
    const where = join.flatMap((address) => ["--join", address]);
    const electionMs = this.#electionTimeoutMs ?? (this.build === undefined ? ELECTION_TIMEOUT_MS : undefined);
    const args = [
      "serve",
      ...(name === FIRST ? this.#http : ["--no-http"]),
      "--port",
      String(port),
      "--cluster-file",
      this.#clusterFile(name),
      ...where,
      ...this.#state,
      ...this.#maxValue,
      ...(electionMs === undefined ? [] : ["--election-timeout", String(electionMs)]),
    ];
    const process = startProgram("runtime", args, this.folder, [], this.build);
    this.#coordinators.set(name, { port, process });
    await process.ready;
  }

  async addNode(id: string, weight?: number): Promise<void> {
    await this.call({ op: "addnode", node: id as NodeId, address: this.addressOf(id), ...(weight && { weight }) });
  }

  async removeNode(id: string): Promise<void> {
    await this.call({ op: "removenode", node: id as NodeId });
  }

  async setReplica(rf: number): Promise<void> {
    await this.call({ op: "setreplica", rf });
  }

  /** Waits until all topology operations are done. */
  async operationsEnded(): Promise<void> {
    const ended = async (): Promise<true | undefined> => {
      const { operations } = await this.call({ op: "ops" });
      return operations.every(({ phase }) => phase === "done") ? true : undefined;
    };
    await until("the topology operations to end", ended, REBALANCED_MS_MAX);
  }

  async kill(id: string, signal: NodeJS.Signals = "SIGKILL"): Promise<Ended> {
    return await killProcess(this.node(id), signal);
  }

  async killCoordinator(name = FIRST, signal: NodeJS.Signals = "SIGKILL"): Promise<Ended> {
    return await killProcess(this.coordinatorOf(name), signal);
  }

  /**
   * The name of the coordinator that leads. If two believe that they do, the one with the higher
   * epoch.
   */
  async leader(): Promise<string> {
    return await until("a leader", () => this.#leaderNow());
  }

  async #leaderNow(): Promise<string | undefined> {
    const all = await Promise.all(this.coordinatorNames.map((name) => this.#helloOf(name)));
    const leading = all.filter(({ role }) => role === "leader").sort((a, b) => b.epoch - a.epoch);
    return leading[0]?.name;
  }

  /** The role that a coordinator believes to have, or `silent` if it does not answer. */
  async roleOf(name: string): Promise<CoordinatorRole | "silent"> {
    return (await this.#helloOf(name, CALL_TIMEOUT_MS)).role;
  }

  async #helloOf(
    name: string,
    timeoutMs = HELLO_TIMEOUT_MS,
  ): Promise<{ name: string; role: CoordinatorRole | "silent"; epoch: number }> {
    const session = await openSession(this.addressOfCoordinator(name), { timeoutMs }).catch(notYet);
    if (session === undefined) return { name, role: "silent", epoch: 0 };
    const { role, epoch } = session.hello;
    await session.close();
    return { name, role, epoch };
  }

  /** Waits until the leader has this many standbys. */
  async standbys(count: number): Promise<void> {
    if (count === 0) return;
    await until(`${count} standbys`, async () => {
      const { standbys } = await this.call({ op: "status" });
      return standbys.length === count ? true : undefined;
    });
  }

  /** Kills all processes at once, as a power cut does. */
  async killAll(): Promise<void> {
    const processes = [...this.#coordinators.values(), ...this.#nodes.values()].map(({ process }) => process);
    for (const { child } of processes) child.kill("SIGKILL");
    await Promise.all(processes.map(({ ended }) => ended));
  }

  /** Restarts all processes after `killAll`. */
  async startAll(): Promise<void> {
    await Promise.all([
      ...this.coordinatorNames.map((name) => this.startCoordinator(name)),
      ...this.nodeIds.map((id) => this.startNode(id)),
    ]);
  }

  /**
   * Sends a request to the leader. Waits if there is none.
   * @param onProgress Gets the progress lines of a topology operation
   * @throws KvError if the leader answers with an error
   */
  async call<Message extends Request>(
    message: Message,
    onProgress?: (progress: AnswerTo<Message["op"]>) => void,
  ): Promise<AnswerTo<Message["op"]>> {
    return await until(`an answer to ${message.op}`, async () => {
      const name = this.#coordinators.size === 1 ? FIRST : ((await this.#leaderNow()) ?? FIRST);
      const address = this.addressOfCoordinator(name);
      const session = await openSession(address, PATIENT).catch(notYet);
      if (session === undefined) return undefined;
      try {
        return await session.call(message, onProgress);
      } catch (error) {
        return notYet(error);
      } finally {
        await session.close();
      }
    });
  }

  /**
   * For tests that share a cluster. Restarts what was killed or suspended, and makes the first of
   * two coordinators the leader again.
   */
  async restore(): Promise<void> {
    for (const { process } of [...this.#nodes.values(), ...this.#coordinators.values()]) process.child.kill("SIGCONT");
    const dead = (members: Map<string, Member>): string[] =>
      [...members.keys()].filter((id) => hasEnded(members.get(id)));
    await Promise.all([
      ...dead(this.#nodes).map((id) => this.startNode(id)),
      ...dead(this.#coordinators).map((name) => this.startCoordinator(name)),
    ]);
    await this.healthy();
    await this.standbys(this.#coordinators.size - 1);
    if ((await this.leader()) === FIRST) return;
    await this.call({ op: "stepdown" });
    await this.standbys(this.#coordinators.size - 1);
  }

  /** Waits until there is a leader for which all these nodes are up. */
  async healthy(ids: readonly string[] = this.nodeIds): Promise<void> {
    await until(`nodes ${ids.join(", ")} up`, async () => {
      const { nodes } = await this.call({ op: "status" });
      const up = nodes.filter(({ state }) => state === "up").map(({ id }) => String(id));
      return ids.every((id) => up.includes(id)) ? true : undefined;
    });
  }

  /** Kills all processes, and deletes their data. */
  async close(): Promise<void> {
    open.delete(this);
    const processes = [...this.#nodes.values(), ...this.#coordinators.values()];
    await Promise.all(processes.map(({ process }) => killProcess(process)));
    fs.rmSync(this.folder, { recursive: true, force: true });
  }

  #joinedBy(name: string): string[] {
    return name === FIRST || this.#state.length > 0 ? [] : this.nodeIds.map((id) => this.addressOf(id));
  }

  #clusterFile(name: string): string {
    return name === FIRST || this.#oneClusterFile ? "cluster.json" : `cluster-${name}.json`;
  }

  #coordinator(name: string): Member {
    const member = this.#coordinators.get(name);
    if (member === undefined) throw new Error(`no coordinator ${name} was started`);
    return member;
  }

  #member(id: string): Member {
    const member = this.#nodes.get(id);
    if (member === undefined) throw new Error(`no node ${id} was started`);
    return member;
  }
}

function hasEnded(member: Member | undefined): boolean {
  const { child } = member?.process ?? {};
  return child !== undefined && (child.exitCode !== null || child.signalCode !== null);
}

/**
 * Returns undefined if there is no leader yet, so that the caller tries again. Throws all other
 * errors.
 */
function notYet(error: unknown): undefined {
  const code = error instanceof KvError ? error.code : undefined;
  if (code === "NO_LEADER" || code === "NOT_LEADER" || code === "NODE_UNREACHABLE") return undefined;
  throw error;
}
