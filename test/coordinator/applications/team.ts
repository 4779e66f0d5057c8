// A cluster in this process, as a team uses it: a leader, a standby that forwards HTTP requests, a
// storage node, and three applications. Whatever is not the blog's or the news' has SECRET in it.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect } from "vitest";
import { shellOptions } from "../../../coordinator/cli/connect.ts";
import { parseInvocation } from "../../../coordinator/cli/flags.ts";
import { HTTP_TIMEOUTS, type HttpServer, type HttpTimeouts, startHttp } from "../../../coordinator/http/http-server.ts";
import { CoordinatorServer } from "../../../coordinator/server/server.ts";
import type { ShellOptions } from "../../../coordinator/shell/io/options.ts";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { openSession, type Session } from "../../../shared/client/connection/session.ts";
import { VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { TokenSet } from "../../../shared/net/auth.ts";
import { NO_SECURITY, type Security } from "../../../shared/net/security.ts";
import { formatAddress } from "../../../shared/model/address.ts";
import { NodeServer } from "../../../storage-node/server.ts";
import { noProcessMetrics } from "../http/rest.ts";
import { type Printed, runWords } from "../shell/run-shell.ts";
import { ELECTION_TIMEOUT_MS, PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";

export const ADMIN = "admin-token-0123456789abcdef";
export const READER = "read-token-0123456789abcdef";
/** No example in the documentation has this name. */
export const SHOP = "shop-7f3a";
/** Each application has these keys, and so does the operator, without a prefix. */
const KEYS = ["apple", "orders:ann~1", "visits"];

export interface Answer {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
  readonly json: Record<string, unknown>;
}

export interface Asked {
  readonly method?: string;
  readonly target: string;
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
}

interface TeamOptions {
  readonly hasAdminToken: boolean;
  readonly timeouts?: HttpTimeouts;
}

export class Team {
  readonly folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-team-"));
  /** What the coordinators have logged. */
  readonly log: string[] = [];
  /** The blog does not see its prefix. The news add `news:` themselves. */
  readonly tokens = { shop: "", blog: "", news: "" };
  readonly admin: string | undefined;
  leader!: HttpServer;
  standby!: HttpServer;
  address = "";
  nodeAddress = "";
  /** Both are the operator's. */
  session!: Session;
  kv!: KvClient;
  readonly #security: Security;
  readonly #timeouts: HttpTimeouts;
  readonly #closers: (() => Promise<unknown>)[] = [];

  static async start(options: TeamOptions): Promise<Team> {
    const team = new Team(options);
    await team.#start();
    await team.#fill();
    return team;
  }

  private constructor({ hasAdminToken, timeouts = { ...HTTP_TIMEOUTS, drainMs: 100 } }: TeamOptions) {
    this.#timeouts = timeouts;
    this.admin = hasAdminToken ? ADMIN : undefined;
    const tokens = new TokenSet({ admin: [ADMIN], read: [READER] });
    this.#security = hasAdminToken ? { credentials: { token: ADMIN }, tokens, insecure: false } : NO_SECURITY;
  }

  /** Sends a request. Of an event stream, it reads the events up to the first id. */
  async ask(token: string | undefined, asked: Asked, server = this.leader): Promise<Answer> {
    const response = await this.open(token, asked, server);
    const type = response.headers.get("content-type") ?? "";
    const text = type === "text/event-stream" ? await firstEvents(response) : await response.text();
    const json = type.includes("json") && text !== "" ? (JSON.parse(text) as Answer["json"]) : {};
    return { status: response.status, headers: response.headers, text, json };
  }

  open(token: string | undefined, { method = "GET", target, body, headers }: Asked, server = this.leader) {
    return fetch(server.url + target, {
      method,
      headers: {
        ...(token !== undefined && { authorization: `Bearer ${token}` }),
        ...(body !== undefined && { "content-type": "application/json" }),
        ...headers,
      },
      body: body === undefined ? null : JSON.stringify(body),
    });
  }

  /** What `./runtime --token-file …` gives the shell, without the streams of this process. */
  shell(token: string | undefined): Pick<ShellOptions, "connect" | "client" | "tokenKind"> {
    const file = path.join(this.folder, "token");
    fs.writeFileSync(file, token ?? "", { mode: 0o600 });
    const { flags } = parseInvocation(["shell", "--connect", this.address, ...(token ? ["--token-file", file] : [])]);
    const { connect: open, client, tokenKind } = shellOptions(flags);
    return { connect: open, ...(client && { client }), ...(tokenKind && { tokenKind }) };
  }

  /** Runs one command. */
  run(token: string | undefined, ...words: readonly string[]): Promise<Printed> {
    return runWords(words, this.shell(token));
  }

  /** Everything that the blog and the news must not change. */
  async ofOthers(): Promise<object> {
    const entries: string[] = [];
    for await (const entry of this.kv.scan({ values: true }))
      if (!/^(?:blog\/|news:)/.test(entry.key)) entries.push(JSON.stringify(entry));
    const { applications } = await this.session.call({ op: "exportapps" });
    const { epoch, rf, nodes, operations } = await this.session.call({ op: "status" });
    return { entries: entries.sort(), applications, epoch, rf, nodes: nodes.length, operations: operations.length };
  }

  async close(): Promise<void> {
    for (const close of this.#closers.reverse()) await close();
    fs.rmSync(this.folder, { recursive: true, force: true });
  }

  async #start(): Promise<void> {
    const security = this.#security;
    [this.address, this.leader] = await this.#startCoordinator(false);
    const dataDirectory = path.join(this.folder, "A");
    const node = await NodeServer.start({ host: "127.0.0.1", port: 0, dataDirectory, security, log: () => {}, failed });
    this.#closers.unshift(() => node.stop());
    this.nodeAddress = formatAddress(node.address);
    this.session = await openSession(this.address, { ...PATIENT, credentials: security.credentials });
    await this.session.call({ op: "addnode", node: "A" as NodeId, address: this.nodeAddress });
    [, this.standby] = await this.#startCoordinator(true);
    await soon(async () => expect((await this.session.call({ op: "status" })).standbys).toHaveLength(1));
    this.kv = await connect(this.address, { ...PATIENT, ...(this.admin && { token: this.admin }) });
    this.#closers.push(() => Promise.all([this.kv.close(), this.session.close()]));
  }

  async #startCoordinator(forwardsAdmin: boolean): Promise<[address: string, http: HttpServer]> {
    const log = (text: string): void => void this.log.push(text);
    const common = {
      host: "127.0.0.1",
      port: 0,
      valueBytesMax: VALUE_BYTES_MAX_DEFAULT,
      security: this.#security,
      rejected: log,
    };
    const server = new CoordinatorServer({
      ...common,
      clusterFile: path.join(this.folder, "cluster.json"),
      join: [],
      electionTimeoutMs: ELECTION_TIMEOUT_MS,
      role: () => {},
      notice: (_about, text) => log(text),
      audit: log,
      failed,
    });
    await server.start();
    await server.roleDecided;
    const http = await startHttp({
      ...common,
      version: "0.0.0",
      open: (answered, caller) => server.openLocalClient(answered, caller),
      grantOf: (identity) => server.grantOf(identity),
      processMetrics: {
        ...noProcessMetrics(),
        series: () => server.series(),
        gauges: () => server.gauges(),
        credentials: this.#security.credentials,
      },
      report: (text, error) => log(`${text}: ${String(error)}`),
      timeouts: this.#timeouts,
      forwardsAdmin,
    });
    server.httpAddress = http.address;
    this.#closers.push(() => http.close().then(() => server.stop()));
    return [server.address, http];
  }

  async #fill(): Promise<void> {
    const { session, kv, tokens } = this;
    tokens.shop = (await session.call({ op: "addapp", app: SHOP })).token;
    tokens.blog = (await session.call({ op: "addapp", app: "blog" })).token;
    tokens.news = (await session.call({ op: "addapp", app: "news", prefix: "news:" })).token;
    await session.call({ op: "addtoken", app: SHOP, name: "SECRET" });
    const others = ["", `${SHOP}/`, "blog", "news"].flatMap((prefix) =>
      [...KEYS, "SECRET", "orders:ann~SECRET"].map((key) => [prefix + key, "SECRET"] as const),
    );
    const own = ["blog/", "news:"].flatMap((prefix) => KEYS.map((key) => [prefix + key, "1"] as const));
    await Promise.all([...others, ...own].map(([key, value]) => kv.put(key, value)));
    await Promise.all(["apple", `${SHOP}/apple`].map((name) => kv.stream(name).add("SECRET")));
    await soon(async () => expect((await this.ask(tokens.news, { target: "/docs" }, this.standby)).status).toBe(200));
  }
}

async function firstEvents({ body }: Response): Promise<string> {
  let text = "";
  for await (const chunk of body ?? []) {
    text += Buffer.from(chunk).toString();
    if (/^id: \d.*\n\n/m.test(text)) break;
  }
  return text;
}

function failed(error: Error): void {
  throw error;
}
