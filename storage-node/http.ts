// The HTTP server of a storage node, for operators: health checks, metrics and status. It is off by
// default, and its code is loaded only when needed.
//
// It serves no keys, because a single node does not know whether its value is the newest one.
// Requests for keys are redirected to the leader.

import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { openSession } from "../shared/client/connection/session.ts";
import { ERRORS, KvError } from "../shared/errors.ts";
import { BROWSER_LIMITS, CHALLENGE, HttpAuthenticator } from "../shared/net/http-auth.ts";
import { openHealthPort } from "../shared/net/health-port.ts";
import { opened } from "../shared/net/listener.ts";
import type { Security } from "../shared/net/security.ts";
import { type Address, formatAddress } from "../shared/model/address.ts";
import { tlsServerOptions, withCurrentTls } from "../shared/net/sockets.ts";
import type { TlsFiles } from "../shared/net/tls-files.ts";
import { monotonicMs, wallClockMs } from "../shared/process/clock.ts";
import { openFilesMax } from "../shared/process/system-limits.ts";
import { PROMETHEUS_CONTENT_TYPE } from "../shared/process/metrics.ts";
import { nodeMetricsText } from "./metrics.ts";
import type { RunningNode } from "./server.ts";

const HELLO_MS = 1_000;
const LEADER_CACHED_MS = 1_000;

const CONNECTIONS_MAX = 256;
const HEADERS_MS = 10_000;
const RETRY_AFTER_S = "1";

export interface HttpOptions {
  readonly host: string;
  /** 0 for any free port. */
  readonly port: number;
  /** A port that has only the health checks, without TLS. Default: none. */
  readonly health?: number;
  readonly advertise?: Address;
  readonly dataDirectory: string;
  readonly security: Security;
  /** Logs failed authentication, rate-limited. */
  readonly log: (text: string) => void;
}

interface NodeHttp {
  /** `host:port`. */
  readonly address: string;
  close(): Promise<void>;
}

/** What the answers are made of. */
interface Sources {
  readonly node: RunningNode;
  readonly dataDirectory: string;
  readonly authenticator: HttpAuthenticator;
  readonly tlsFiles: TlsFiles | undefined;
  /** Where the leader serves HTTP, if that is known. */
  readonly leaderUrl: () => Promise<string | undefined>;
}

/** @throws an error of the system if the port is not available */
export async function startHttp(node: RunningNode, options: HttpOptions): Promise<NodeHttp> {
  const { host, port, health, advertise, dataDirectory, security, log } = options;
  const names = advertise ? [host, advertise.host] : [host];
  const authenticator = new HttpAuthenticator({ tokens: security.tokens, names, log });
  const sources = {
    node,
    dataDirectory,
    authenticator,
    tlsFiles: security.tlsFiles,
    leaderUrl: leaderFinder(node, security),
  };
  const answer = (request: IncomingMessage, response: ServerResponse): void => {
    handle(sources, request, response).catch((error: unknown) => sendError(response, error));
  };
  const { tls } = security.credentials;
  const server =
    tls === undefined ? createServer(answer) : withCurrentTls(createTlsServer(tlsServerOptions(tls), answer), tls);
  server.maxConnections = Math.min(CONNECTIONS_MAX, openFilesMax() / 8);
  server.headersTimeout = HEADERS_MS;
  const address = await opened(server, { host, port });
  const closeHealth = health === undefined ? undefined : await openHealthPort({ host, port: health }, answer);
  return {
    address: formatAddress(address),
    close: () =>
      new Promise((resolve) => {
        closeHealth?.();
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
}

function leaderFinder(node: RunningNode, { credentials }: Security): () => Promise<string | undefined> {
  const scheme = credentials.tls === undefined ? "http" : "https";
  let known: { readonly leader: string; readonly url: string | undefined; readonly at: number } | undefined;
  return async () => {
    const { leader } = node;
    if (leader === undefined) return undefined;
    if (known?.leader === leader && monotonicMs() - known.at < LEADER_CACHED_MS) return known.url;
    try {
      const session = await openSession(leader, { timeoutMs: HELLO_MS, credentials });
      const { http } = session.hello;
      await session.close();
      known = { leader, url: http && `${scheme}://${http}`, at: monotonicMs() };
      return known.url;
    } catch {
      return undefined; // it does not answer, and there may be a new leader soon
    }
  };
}

async function handle(sources: Sources, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const { method = "GET", url = "/", headers, socket } = request;
  request.resume(); // a request body is not needed for any path
  const refusal = sources.authenticator.refusal({ method, url, headers, socket });
  if (refusal) throw refusal;
  const path = url.split("?", 1)[0] ?? "";
  if (path === "/keys" || path.startsWith("/keys/") || path === "/batch") {
    const leader = await sources.leaderUrl();
    if (leader === undefined) throw new KvError("NO_LEADER", "this node does not know where the leader serves HTTP");
    return send(response, 307, { location: `${leader}${url}` }, "");
  }
  const page = PAGES[path];
  if (!page)
    throw new KvError(
      "NO_SUCH_PATH",
      `no such path. A storage node has ${Object.keys(PAGES).join(", ")}. Ask the leader for keys`,
    );
  if (method !== "GET" && method !== "HEAD")
    throw new KvError("METHOD_NOT_ALLOWED", `this path does not support ${method}`, { allow: "GET, HEAD" });
  const { type, text } = await page(sources, url);
  send(response, 200, { "content-type": type }, method === "HEAD" ? "" : text);
}

interface Page {
  readonly type: string;
  readonly text: string;
}

const json = (body: unknown): Page => ({ type: "application/json; charset=utf-8", text: `${JSON.stringify(body)}\n` });

const PAGES: Readonly<Record<string, (sources: Sources, url: string) => Promise<Page> | Page>> = {
  "/livez": () => json({ status: "ok" }),
  "/readyz": readiness,
  "/metrics": async ({ node, dataDirectory }) => ({
    type: PROMETHEUS_CONTENT_TYPE,
    text: await nodeMetricsText(dataDirectory, await node.report(), node.counters),
  }),
  "/admin/status": async ({ node }) => json(await node.report()),
};

/**
 * During a rolling update, the next node may stop once this one is ready. That would leave keys
 * without a quorum if the leader has not reached this one yet, or if it lacks its data.
 * @throws KvError if the node is not ready
 */
function readiness({ node, tlsFiles }: Sources, url: string): Page {
  const { id, leader, stopping, hasCaughtUp } = node;
  const isFull = node.status().diskFull === true;
  const checks = [
    { name: "running", ok: !stopping, detail: stopping ? "the node is shutting down" : "the node is running" },
    ...(tlsFiles ? [tlsFiles.check(wallClockMs())] : []),
    { name: "member", ok: id !== undefined, detail: id ?? "the node is not in a cluster yet. Add it with addnode" },
    {
      name: "leader",
      ok: leader !== undefined,
      detail: leader ?? "no leader has reached this node since it started",
    },
    { name: "disk", ok: !isFull, detail: isFull ? "the disk is full" : "there is space" },
    {
      name: "data",
      ok: hasCaughtUp,
      detail: hasCaughtUp ? "the node has caught up" : "the node is catching up. The command nodes shows how far it is",
    },
  ];
  const failed = checks.find(({ ok }) => !ok);
  const codes = {
    running: "SHUTTING_DOWN",
    certificate: "NODE_UNREACHABLE",
    member: "NO_CLUSTER",
    leader: "NO_LEADER",
    disk: "DISK_FULL",
    data: "NO_QUORUM",
  } as const;
  if (failed)
    throw new KvError(codes[failed.name as keyof typeof codes], `${failed.name}: ${failed.detail}`, { checks });
  return json({ status: "ok", ...(url.includes("?verbose") && { checks }) });
}

function sendError(response: ServerResponse, thrown: unknown): void {
  const error = thrown instanceof KvError ? thrown : new KvError("INTERNAL", "an internal error");
  const { http: status, meaning: title, outcome, retryable } = ERRORS[error.code];
  const { allow, checks } = error.details;
  const body = {
    type: "about:blank",
    title,
    status,
    detail: error.message,
    code: error.code,
    retryable,
    outcome,
    checks,
  };
  const headers = {
    "content-type": "application/problem+json; charset=utf-8",
    ...(status === 503 && { "retry-after": RETRY_AFTER_S }),
    ...(status === 401 && { "www-authenticate": CHALLENGE }),
    ...(typeof allow === "string" && { allow }),
  };
  send(response, status, headers, `${JSON.stringify(body)}\n`);
}

function send(response: ServerResponse, status: number, headers: Readonly<Record<string, string>>, text: string): void {
  response.writeHead(status, { "cache-control": "no-store", ...BROWSER_LIMITS, ...headers });
  response.end(text);
}
