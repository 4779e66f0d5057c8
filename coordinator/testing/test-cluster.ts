// The cluster of `holdfast/testing`. Nothing is mocked: these are the real storage nodes and
// coordinators, on free ports of this machine. Their data is in a temporary directory, which is
// removed at the end.

import { mkdtempSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import type { connect, KvClient } from "../../shared/client/client.ts";
import { type ConnectOptions, type Names, unknownOption } from "../../shared/client/values/options.ts";
import { openSession } from "../../shared/client/connection/session.ts";
import { KvError } from "../../shared/errors.ts";
import { isObject } from "../../shared/json.ts";
import { ELECTION_TIMEOUT_MS_MAX, ELECTION_TIMEOUT_MS_MIN, VALUE_BYTES_MAX_DEFAULT } from "../../shared/limits.ts";
import { formatAddress } from "../../shared/model/address.ts";
import type { TopologyChange } from "../../shared/protocol/client-messages.ts";
import { isNodeId } from "../../shared/model/record.ts";
import { removeDirectory } from "../../shared/process/file-system.ts";
import { NodeServer } from "../../storage-node/server.ts";
import { CoordinatorServer } from "../server/server.ts";
import { AdvancingClock } from "../server/advancing-clock.ts";

export interface ClusterOptions {
  /** Number of storage nodes, 1 to 26, with the ids A, B, C, … Default: 1, which starts fastest. */
  readonly nodes?: number;
  /** Number of coordinators, 1 to 5. The first one leads, the others are standbys. Default: 1. */
  readonly coordinators?: number;
  /** The replication factor. Default: 3, or the number of nodes if there are fewer. */
  readonly replicas?: number;
  /** Limit for the size of a value. Default: 1 MiB. */
  readonly valueBytesMax?: number;
  /**
   * How long a leader or a node may stall before it is given up, 1,000 to 60,000. Raise it for slow
   * CI machines. Default: 1,000.
   */
  readonly electionTimeoutMs?: number;
}

const OPTIONS: Names<ClusterOptions> = {
  nodes: true,
  coordinators: true,
  replicas: true,
  valueBytesMax: true,
  electionTimeoutMs: true,
};
const NODES_MAX = 26;
const COORDINATORS_MAX = 5;
const ADD_TIMEOUT_MS = 20_000;
/**
 * Keeps `connect` from reading HOLDFAST_TOKEN, which is for another cluster. This one requires
 * none.
 */
const IGNORED_TOKEN = "no-token-is-required";

/** `startCluster`. @param connectClient That of the caller's copy of the client library */
export async function startClusterFor(
  connectClient: typeof connect,
  options: ClusterOptions = {},
): Promise<TestCluster> {
  const problem = isObject(options)
    ? unknownOption("startCluster", options, OPTIONS)
    : "the options of startCluster must be an object, such as { nodes: 3 }";
  if (problem !== undefined) throw new KvError("BAD_REQUEST", problem);
  const { nodes = 1, coordinators = 1, electionTimeoutMs = ELECTION_TIMEOUT_MS_MIN } = options;
  checkRange("nodes", nodes, 1, NODES_MAX);
  checkRange("coordinators", coordinators, 1, COORDINATORS_MAX);
  checkRange("electionTimeoutMs", electionTimeoutMs, ELECTION_TIMEOUT_MS_MIN, ELECTION_TIMEOUT_MS_MAX);
  const cluster = TestCluster.create(
    options.valueBytesMax ?? VALUE_BYTES_MAX_DEFAULT,
    connectClient,
    electionTimeoutMs,
  );
  try {
    await cluster.startCoordinator();
    for (let index = 0; index < nodes; index++) await cluster.addNode(String.fromCharCode(65 + index));
    if (options.replicas !== undefined) await cluster.setReplicas(options.replicas);
    for (let index = 1; index < coordinators; index++) await cluster.startCoordinator();
    return cluster;
  } catch (error) {
    await cluster.close();
    throw error;
  }
}

/** A running cluster. Use `startCluster` to get one. */
export class TestCluster implements AsyncDisposable {
  readonly #folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-testing-"));
  readonly #valueBytesMax: number;
  readonly #electionTimeoutMs: number;
  readonly #nodes = new Map<string, { server: NodeServer | undefined; readonly port: number }>();
  readonly #coordinators: CoordinatorServer[] = [];
  readonly #clients = new Set<KvClient>();
  readonly #clock = new AdvancingClock(() => Promise.all(this.#coordinators.map((server) => server.sweep())));
  readonly #connect: typeof connect;
  #closing: Promise<void> | undefined;

  /** @internal */
  static create(valueBytesMax: number, connectClient: typeof connect, electionTimeoutMs: number): TestCluster {
    return new TestCluster(valueBytesMax, connectClient, electionTimeoutMs);
  }

  private constructor(valueBytesMax: number, connectClient: typeof connect, electionTimeoutMs: number) {
    this.#electionTimeoutMs = electionTimeoutMs;
    this.#connect = connectClient;
    this.#valueBytesMax = valueBytesMax;
  }

  /** Addresses of the running coordinators, for `connect`. */
  get addresses(): string[] {
    return this.#coordinators.map(({ address }) => address);
  }

  /** Ids of all nodes, including stopped ones. */
  get nodeIds(): string[] {
    return [...this.#nodes.keys()];
  }

  /** Returns a new client. It is closed together with the cluster. */
  async connect(options: ConnectOptions = {}): Promise<KvClient> {
    const client = await this.#connect(this.addresses, { ...options, token: options.token ?? IGNORED_TOKEN });
    this.#clients.add(client);
    return client;
  }

  /** Starts another node and adds it. Resolves when the rebalance is done. */
  async addNode(id: string): Promise<void> {
    if (!isNodeId(id))
      throw new KvError("BAD_REQUEST", `addNode needs an id of letters, digits, '.', '_' or '-', such as "D"`);
    if (this.#nodes.has(id)) throw new KvError("NODE_EXISTS", `there is already a node ${id}`);
    const server = await this.#serveNode(id, 0);
    this.#nodes.set(id, { server, port: server.address.port });
    await this.#change({ op: "addnode", node: id, address: formatAddress(server.address) });
    this.#clock.cluster ??= server.cluster;
  }

  /** Stops a node, as an upgrade or a reboot would. It keeps its data. */
  async stopNode(id: string): Promise<void> {
    const node = this.#node(id);
    const { server } = node;
    node.server = undefined;
    await server?.stop();
  }

  /** Starts a stopped node again, with its old port and data. It catches up by itself. */
  async startNode(id: string): Promise<void> {
    const node = this.#node(id);
    node.server ??= await this.#serveNode(id, node.port);
  }

  async setReplicas(count: number): Promise<void> {
    await this.#change({ op: "setreplica", rf: count });
  }

  /** Starts another coordinator. If there is a leader, it becomes a standby. */
  async startCoordinator(): Promise<void> {
    const server = new CoordinatorServer({
      host: "127.0.0.1",
      port: 0,
      clusterFile: path.join(this.#folder, "cluster.json"), // all coordinators share it, and so find the cluster
      join: [],
      valueBytesMax: this.#valueBytesMax,
      electionTimeoutMs: this.#electionTimeoutMs,
      advancedMs: () => this.#clock.advancedMs,
      role: () => {},
      notice: () => {},
      failed: fail,
    });
    await server.start();
    this.#coordinators.push(server);
    await server.roleDecided;
  }

  /** Stops the leader. If there is a standby, it takes over. */
  async stopLeader(): Promise<void> {
    const index = this.#coordinators.findIndex(({ role }) => role === "leader");
    if (index === -1) throw new KvError("NO_LEADER", "there is no leader at the moment");
    const [leader] = this.#coordinators.splice(index, 1);
    await leader?.stop();
  }

  /**
   * Moves the cluster's clock forward. When it resolves, keys have expired, and the locks and
   * BullMQ workers in this process have noticed. `Date`, timers and timeouts do not move.
   *
   * Other processes notice later: a lock's holder at its next renewal, and a worker when it next
   * reads the cluster's time. Without a leader or a quorum, it waits at most 5 s for the expiry.
   * @throws KvError BAD_REQUEST unless `ms` is a whole number, 0 or more. SHUTTING_DOWN after
   * `close`
   */
  async advanceClock(ms: number): Promise<void> {
    if (this.#closing) throw new KvError("SHUTTING_DOWN", "the cluster is closed, so its clock cannot advance");
    await this.#clock.advance(ms);
  }

  /** Stops everything and removes the data. */
  async close(): Promise<void> {
    await (this.#closing ??= this.#closeAll());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #closeAll(): Promise<void> {
    await Promise.all([...this.#clients].map((client) => client.close()));
    this.#clock.close();
    // Standbys first, so that none of them takes over.
    for (const coordinator of this.#coordinators.splice(0).reverse()) await coordinator.stop();
    await Promise.all([...this.#nodes.keys()].map((id) => this.stopNode(id)));
    await removeDirectory(this.#folder);
  }

  #node(id: string): { server: NodeServer | undefined; readonly port: number } {
    const node = this.#nodes.get(id);
    if (!node) throw new KvError("NO_SUCH_NODE", `there is no node ${id}, only ${this.nodeIds.join(", ")}`);
    return node;
  }

  async #serveNode(id: string, port: number): Promise<NodeServer> {
    const dataDirectory = path.join(this.#folder, id);
    const advancedMs = (): number => this.#clock.advancedMs;
    return await NodeServer.start({ host: "127.0.0.1", port, dataDirectory, advancedMs, log: () => {}, failed: fail });
  }

  async #change(change: TopologyChange): Promise<void> {
    const address = this.addresses[0] ?? "";
    const session = await openSession(address, { timeoutMs: ADD_TIMEOUT_MS });
    // Not `await using`: on Node.js 20, the VM of a test runner may lack its symbol.
    try {
      await session.call(change);
    } finally {
      await session.close();
    }
  }
}

function checkRange(what: string, value: number, min: number, max: number): void {
  if (Number.isInteger(value) && value >= min && value <= max) return;
  const given = typeof value === "string" ? JSON.stringify(value) : String(value);
  throw new KvError("BAD_REQUEST", `${what} must be a whole number from ${min} to ${max}, not ${given}`);
}

/** A real process would end with this error. Here it is uncaught, so the test fails. */
function fail(error: Error): void {
  throw error;
}
