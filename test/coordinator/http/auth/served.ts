// An HTTP server with tokens or certificates in front of a fake coordinator, and requests to it.
import { request as httpRequest, type IncomingMessage } from "node:http";
import { request as httpsRequest, type RequestOptions } from "node:https";
import { text } from "node:stream/consumers";
import { HTTP_TIMEOUTS, startHttp, type HttpServer } from "../../../../coordinator/http/http-server.ts";
import { noProcessMetrics } from "../rest.ts";
import type { Security } from "../../../../shared/net/security.ts";
import { TokenSet } from "../../../../shared/net/auth.ts";

export const ADMIN = "admin-token-of-this-cluster";
export const READER = "token-that-may-only-read";
export const tokens: Security = {
  credentials: { token: ADMIN },
  tokens: new TokenSet({ admin: [ADMIN], read: [READER] }),
  insecure: false,
};

const servers: HttpServer[] = [];

export async function closeServers(): Promise<void> {
  for (const server of servers.splice(0)) await server.close();
}

export interface Served {
  readonly port: number;
  readonly log: readonly string[];
  /** Operations that reached the coordinator. */
  readonly carriedOut: unknown[];
}

/** Serves a coordinator that answers every operation with ok. */
export async function serve(security: Security, advertise?: { host: string; port: number }): Promise<Served> {
  const carriedOut: unknown[] = [];
  const log: string[] = [];
  const server = await startHttp({
    host: "127.0.0.1",
    port: 0,
    advertise,
    security,
    valueBytesMax: 1_024,
    version: "0.0.0",
    processMetrics: noProcessMetrics(),
    report: () => {},
    rejected: (text) => void log.push(text),
    timeouts: { ...HTTP_TIMEOUTS, drainMs: 300 },
    open: (answered) => ({
      send: ({ id, op }) => {
        carriedOut.push(op);
        setImmediate(() => answered({ id, status: "ok", version: "1.1", value: "v", nodes: [], role: "standby" }));
        return true;
      },
      close: () => {},
    }),
  });
  servers.push(server);
  return { port: server.port, carriedOut, log };
}

export interface Got {
  readonly status: number | undefined;
  readonly headers: IncomingMessage["headers"];
  readonly body: string;
}

export async function ask(served: Served, options: RequestOptions & { readonly body?: string } = {}): Promise<Got> {
  const { body, ...rest } = options;
  const request = "ca" in options ? httpsRequest : httpRequest;
  const all = { host: "127.0.0.1", port: served.port, path: "/keys/apple", agent: false as const, ...rest };
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    request(all, resolve).on("error", reject).end(body);
  });
  return { status: answer.statusCode, headers: answer.headers, body: await text(answer) };
}

export const bearer = (token: string): { authorization: string } => ({ authorization: `Bearer ${token}` });
