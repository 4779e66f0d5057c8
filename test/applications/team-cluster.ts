// A cluster in this process that has an admin token, and a raw connection to any of its TCP ports.
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect as connectTcp } from "node:net";
import os from "node:os";
import path from "node:path";
import { createInterface } from "node:readline";
import { CoordinatorServer } from "../../coordinator/server/server.ts";
import { connect, type ConnectOptions, type KvClient } from "../../shared/client/client.ts";
import { openSession, type Session } from "../../shared/client/connection/session.ts";
import { VALUE_BYTES_MAX_DEFAULT } from "../../shared/limits.ts";
import type { NodeId } from "../../shared/model/record.ts";
import { TokenSet } from "../../shared/net/auth.ts";
import type { Security } from "../../shared/net/security.ts";
import { formatAddress, parseAddress } from "../../shared/model/address.ts";
import { answersIn } from "../../shared/protocol/compact.ts";
import { HELLO } from "../../shared/protocol/version.ts";
import { NodeServer } from "../../storage-node/server.ts";
import { ELECTION_TIMEOUT_MS, PATIENT } from "../support/patient.ts";
import { soon } from "../support/polling.ts";

export const ADMIN = "admin-token-0123456789abcdef";
export const READER = "read-token-0123456789abcdef";

const SECURITY: Security = {
  credentials: { token: ADMIN },
  tokens: new TokenSet({ admin: [ADMIN], read: [READER] }),
  insecure: false,
};

export type Line = Readonly<Record<string, unknown>>;

export class TeamCluster {
  readonly nodes: NodeServer[] = [];
  readonly coordinators: CoordinatorServer[] = [];
  /** The lines of all processes. */
  readonly log: string[] = [];
  readonly #folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-team-"));
  readonly #clients: { close(): unknown }[] = [];

  static async start(nodeIds: readonly string[]): Promise<TeamCluster> {
    const cluster = new TeamCluster();
    await cluster.startCoordinator();
    for (const id of nodeIds) {
      const node = await NodeServer.start({ ...cluster.#options, dataDirectory: path.join(cluster.#folder, id) });
      cluster.nodes.push(node);
      await cluster.call({ op: "addnode", node: id as NodeId, address: formatAddress(node.address) });
    }
    return cluster;
  }

  get #options() {
    const log = (text: string): void => void this.log.push(text);
    const failed = (error: Error): never => {
      throw error;
    };
    return { host: "127.0.0.1", port: 0, security: SECURITY, log, rejected: log, audit: log, failed };
  }

  get leader(): CoordinatorServer {
    return this.coordinators.find(({ role }) => role === "leader") ?? (this.coordinators[0] as CoordinatorServer);
  }

  get nodeAddresses(): string[] {
    return this.nodes.map(({ address }) => formatAddress(address));
  }

  async startCoordinator(): Promise<CoordinatorServer> {
    const server = new CoordinatorServer({
      ...this.#options,
      clusterFile: path.join(this.#folder, "cluster.json"),
      join: [],
      electionTimeoutMs: ELECTION_TIMEOUT_MS,
      valueBytesMax: VALUE_BYTES_MAX_DEFAULT,
      role: () => {},
      notice: () => {},
    });
    await server.start();
    this.coordinators.push(server);
    await server.roleDecided;
    return server;
  }

  /** Sends a request to the leader, as an admin. */
  readonly call: Session["call"] = async (message) => {
    await using session = await openSession(this.leader.address, { ...PATIENT, credentials: { token: ADMIN } });
    return await session.call(message);
  };

  /** Returns its first token, once every node accepts that. */
  async addApp(app: string, prefix?: string): Promise<string> {
    const { token } = await this.call({ op: "addapp", app, ...(prefix !== undefined && { prefix }) });
    await this.atEveryNode(token);
    return token;
  }

  async atEveryNode(token: string): Promise<void> {
    for (const address of this.nodeAddresses)
      await soon(async () => await (await openSession(address, { credentials: { token } })).close());
  }

  async connect(token: string, options: ConnectOptions = {}): Promise<KvClient> {
    const kv = await connect(this.leader.address, { ...PATIENT, token, ...options });
    this.#clients.push(kv);
    return kv;
  }

  /** Connects without saying hello. */
  raw(address = this.leader.address): RawConnection {
    const connection = new RawConnection(address);
    this.#clients.push(connection);
    return connection;
  }

  async close(): Promise<void> {
    await Promise.all(this.#clients.map(async (client) => await client.close()));
    const standbysFirst = this.coordinators.toSorted(
      (a, b) => Number(a.role === "leader") - Number(b.role === "leader"),
    );
    for (const server of [...standbysFirst, ...this.nodes]) await server.stop();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

export function hello(token: string, more: Line = {}): Line {
  return { ...HELLO, compact: true, token, ...more };
}

export class RawConnection {
  /** Every byte that has arrived. */
  received = "";
  readonly closed: Promise<unknown>;
  readonly #socket;
  readonly #waiting = new Map<unknown, (answer: Line) => void>();
  #ids = 0;

  constructor(address: string) {
    this.#socket = connectTcp({ ...parseAddress(address), noDelay: true }).setEncoding("utf8");
    this.#socket.on("data", (text: string) => (this.received += text));
    this.closed = once(this.#socket, "close").catch(() => {});
    const lines = createInterface({ input: this.#socket }).on("error", () => {});
    lines.on("line", (text) => {
      const line = JSON.parse(text.slice(text.indexOf('{"'))) as Line; // skips a trailing payload
      for (const answer of line["id"] === undefined ? answersIn(line) : [line])
        this.#waiting.get(answer["id"])?.(answer);
    });
  }

  /**
   * Resolves with the first answer.
   * @param request A function gets the id, for a request inside a batch.
   */
  ask(request: Line | ((id: number) => Line)): Promise<Line> {
    const id = ++this.#ids;
    this.#socket.write(`${JSON.stringify({ id, ...(typeof request === "function" ? request(id) : request) })}\n`);
    return new Promise((resolve) => this.#waiting.set(id, resolve));
  }

  close(): void {
    this.#socket.destroy();
  }
}
