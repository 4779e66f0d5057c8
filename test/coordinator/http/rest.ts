// Helpers for tests of the HTTP API. Requests go over real sockets, and every answer is checked
// against the OpenAPI document of the server.
//
// `RestCluster` has a real coordinator and real storage nodes in this process. `serveFake` has a
// fake coordinator, whose answers the test decides.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect } from "vitest";
import { CoordinatorServer } from "../../../coordinator/server/server.ts";
import { UNKNOWN_SETUP } from "../../../coordinator/diagnosis/commands.ts";
import { HTTP_TIMEOUTS, startHttp, type HttpOptions, type HttpServer } from "../../../coordinator/http/http-server.ts";
import { localBackend, type OpenLocal } from "../../../coordinator/http/backend.ts";
import { EventLog } from "../../../coordinator/http/events.ts";
import type { ProcessMetrics } from "../../../coordinator/http/prometheus.ts";
import { leaderHttpOf } from "../../../coordinator/http/leader/proxy.ts";
import { VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import { NodeServer } from "../../../storage-node/server.ts";
import { ELECTION_TIMEOUT_MS } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { Contract } from "./contract.ts";

export interface RequestParts {
  readonly headers?: Readonly<Record<string, string>>;
  /** An object is sent as JSON. */
  readonly body?: object | string | Uint8Array;
}

export interface HttpAnswer {
  readonly status: number;
  readonly headers: Headers;
  readonly bytes: Buffer;
  readonly text: string;
  /** The parsed body. Empty if the type is not JSON. */
  readonly json: Record<string, unknown>;
}

/** By the text of the document, because compiling one takes longer than most tests. */
const contracts = new Map<string, Contract>();

/** A client of one HTTP server. */
export class Api {
  readonly server: HttpServer;
  readonly #contract: Contract;

  static async of(server: HttpServer): Promise<Api> {
    const text = await (await fetch(`http://${server.address}/openapi.json`)).text();
    const contract = contracts.get(text) ?? new Contract(JSON.parse(text));
    contracts.set(text, contract);
    return new Api(server, contract);
  }

  private constructor(server: HttpServer, contract: Contract) {
    this.server = server;
    this.#contract = contract;
  }

  get document(): Contract["document"] {
    return this.#contract.document;
  }

  async ask(method: string, target: string, { headers, body }: RequestParts = {}): Promise<HttpAnswer> {
    const bytesOrText = body instanceof Uint8Array || typeof body === "string" || body === undefined;
    const response = await fetch(`http://${this.server.address}${target}`, {
      method,
      redirect: "manual",
      headers: { ...(!bytesOrText && { "content-type": "application/json" }), ...headers },
      body: bytesOrText ? ((body as string | undefined) ?? null) : JSON.stringify(body),
    });
    const bytes = Buffer.from(await response.arrayBuffer());
    const exchange = {
      method,
      path: target.split("?")[0] ?? "",
      status: response.status,
      headers: response.headers,
      bytes,
    };
    expect(
      this.#contract.complaints(exchange),
      `${method} ${target}: ${response.status} ${bytes.toString().slice(0, 400)}`,
    ).toEqual([]);
    expect(response.headers.get("x-request-id")).toMatch(/^[\w.:-]+$/);
    const text = bytes.toString();
    const isJson = /json/.test(response.headers.get("content-type") ?? "") && text !== "";
    if (isJson && target !== "/openapi.json") expect(text.at(-1)).toBe("\n");
    return {
      status: response.status,
      headers: response.headers,
      bytes,
      text,
      json: isJson ? (JSON.parse(text) as HttpAnswer["json"]) : {},
    };
  }

  get(target: string, headers: Readonly<Record<string, string>> = {}): Promise<HttpAnswer> {
    return this.ask("GET", target, { headers });
  }

  put(
    target: string,
    body: NonNullable<RequestParts["body"]>,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<HttpAnswer> {
    return this.ask("PUT", target, { headers, body });
  }
}

/** For a server that knows nothing about its process. */
export function noProcessMetrics(): ProcessMetrics {
  return {
    series: () => [],
    gauges: () => undefined,
    clients: () => ({ connected: 0, paused: 0, dropped: 0 }),
    events: new EventLog(),
    findSetup: () => Promise.resolve(UNKNOWN_SETUP),
    credentials: {},
  };
}

/** Serves a fake coordinator until `closeAll`. */
export async function serveFake(open: OpenLocal, options: Partial<HttpOptions> = {}): Promise<Api> {
  const server = await startHttp({
    host: "127.0.0.1",
    port: 0,
    valueBytesMax: VALUE_BYTES_MAX_DEFAULT,
    version: "0.0.0",
    open,
    processMetrics: noProcessMetrics(),
    report: () => {},
    timeouts: { ...HTTP_TIMEOUTS, drainMs: 300 },
    ...options,
  });
  closers.push(() => server.close());
  return await Api.of(server);
}

/** A fake coordinator that gives every request the same answer. */
export function always(answer: object): OpenLocal {
  return (answered) => ({
    send: ({ id }) => {
      setImmediate(() => answered({ id, ...answer }));
      return true;
    },
    close: () => {},
  });
}

/** A fake coordinator that answers nothing until `closeAll`. */
export function silent(): OpenLocal {
  const waiting: (() => void)[] = [];
  closers.push(async () => waiting.splice(0).forEach((refuse) => refuse()));
  return (answered) => ({
    send: ({ id }) => waiting.push(() => answered({ id, status: "error", code: "SHUTTING_DOWN", message: "" })) > 0,
    close: () => {},
  });
}

const closers: (() => Promise<unknown>)[] = [];

/** Closes all servers and clusters, the latest first. */
export async function closeAll(): Promise<void> {
  for (const close of closers.splice(0).reverse()) await close();
}

/** A coordinator and storage nodes. Runs until `closeAll`. */
export class RestCluster {
  readonly folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-rest-"));
  readonly reports: string[] = [];
  readonly events = new EventLog();
  readonly coordinator: CoordinatorServer;
  readonly nodes: NodeServer[] = [];
  #api: Api | undefined;

  /** @param nodes How many storage nodes to start and add: A, B, … */
  static async start(nodes: number, options: Partial<HttpOptions> = {}): Promise<RestCluster> {
    const cluster = new RestCluster();
    closers.push(() => cluster.#close());
    await cluster.#open(options);
    for (let index = 0; index < nodes; index++)
      await cluster.add(String.fromCharCode(65 + index), await cluster.startNode());
    return cluster;
  }

  private constructor() {
    this.coordinator = new CoordinatorServer({
      ...this.#serverOptions,
      role: (news) => this.events.role(news, this.coordinator.address),
      notice: (about, text, tone) => this.events.notice(about, text, tone),
    });
  }

  get #serverOptions() {
    const clusterFile = path.join(this.folder, "cluster.json");
    return {
      host: "127.0.0.1",
      port: 0,
      clusterFile,
      join: [],
      electionTimeoutMs: ELECTION_TIMEOUT_MS,
      valueBytesMax: VALUE_BYTES_MAX_DEFAULT,
      failed,
    };
  }

  /** Starts another coordinator, and waits until it knows where the leader serves REST. */
  async startStandby(options: Partial<HttpOptions> = {}): Promise<Api> {
    this.coordinator.httpAddress = this.api.server.address;
    const standby = new CoordinatorServer({ ...this.#serverOptions, role: () => {}, notice: () => {} });
    closers.push(() => standby.stop());
    await standby.start();
    const open: OpenLocal = (answered, caller) => standby.openLocalClient(answered, caller);
    const refusal = () => localBackend(open).call({ op: "ops" }).catch(leaderHttpOf);
    await until("the leader's HTTP address", async () => typeof (await refusal()) === "string");
    return await serveFake(open, options);
  }

  get api(): Api {
    if (!this.#api) throw new Error("not started");
    return this.#api;
  }

  /** Starts a node. @returns its address */
  async startNode(): Promise<string> {
    const dataDirectory = path.join(this.folder, `node-${this.nodes.length}`);
    const node = await NodeServer.start({ host: "127.0.0.1", port: 0, dataDirectory, log: () => {}, failed });
    this.nodes.push(node);
    return `127.0.0.1:${node.address.port}`;
  }

  /** Adds a node, and waits until the operation has ended. */
  async add(id: string, address: string): Promise<void> {
    await this.follow(await this.api.ask("POST", "/admin/nodes", { body: { id, address } }));
  }

  /** Waits until an operation has ended, and returns its last state. */
  async follow(answer: HttpAnswer): Promise<Record<string, unknown>> {
    if (answer.status === 200) return answer.json;
    expect(answer.status, answer.text).toBe(202);
    const location = answer.headers.get("location") ?? "";
    return await until(`the end of ${location}`, async () => {
      const { json } = await this.api.get(location);
      return ["done", "failed", "cancelled"].includes(String(json["phase"])) && json;
    });
  }

  async #open(options: Partial<HttpOptions>): Promise<void> {
    await this.coordinator.start();
    const report = (text: string, error: unknown): void => void this.reports.push(`${text}: ${String(error)}`);
    const { coordinator, events } = this;
    const insight = {
      ...noProcessMetrics(),
      series: () => coordinator.series(),
      gauges: () => coordinator.gauges(),
      events,
    };
    this.#api = await serveFake((answered, caller) => coordinator.openLocalClient(answered, caller), {
      grantOf: (identity) => coordinator.grantOf(identity),
      report,
      processMetrics: insight,
      ...options,
    });
  }

  async #close(): Promise<void> {
    await this.coordinator.stop();
    await Promise.all(this.nodes.map((node) => node.stop()));
    fs.rmSync(this.folder, { recursive: true, force: true });
  }
}

function failed(error: unknown): never {
  throw error;
}
