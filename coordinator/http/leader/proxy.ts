// Asks the leader's HTTP port for what only its process has, and the protocol does not: the
// console's stream, the latest repair, and starting a node. None of these requests has a body.

import { request as httpRequest, type IncomingMessage, type RequestOptions } from "node:http";
import { request as httpsRequest } from "node:https";
import type { FastifyReply } from "fastify";
import { KvError } from "../../../shared/errors.ts";
import { parseAddress } from "../../../shared/model/address.ts";
import { lookupHost } from "../../../shared/net/lookup.ts";
import { tlsClientOptions, type TlsMaterial } from "../../../shared/net/sockets.ts";
import { FROM_COORDINATOR } from "../callers.ts";

interface ProxyOptions {
  readonly tls: TlsMaterial | undefined;
  /** The request ends if the leader sends nothing for this long. */
  readonly silentMs: number;
}

/**
 * Repeats a request at the leader, with the caller's token. It ends with the caller's response.
 * @throws KvError NO_LEADER if it has had no effect, otherwise LOST
 */
export function askLeader(
  address: string,
  { request: { id, method, url, headers }, raw }: FastifyReply,
  { tls, silentMs }: ProxyOptions,
): Promise<IncomingMessage> {
  const { authorization } = headers;
  const { host, port } = parseAddress(address);
  const options: RequestOptions = {
    host,
    port,
    lookup: lookupHost,
    method: method === "HEAD" ? "GET" : method,
    path: url,
    headers: { ...FROM_COORDINATOR, "x-request-id": id, ...(authorization !== undefined && { authorization }) },
    timeout: silentMs,
    agent: false,
  };
  return new Promise((resolve, reject) => {
    const sent = tls ? httpsRequest({ ...options, ...tlsClientOptions(tls, host) }) : httpRequest(options);
    const gone = (): void => void sent.destroy();
    raw.once("close", gone);
    sent.once("close", () => raw.off("close", gone));
    sent.on("timeout", () => sent.destroy(new Error(`no answer within ${silentMs} ms`)));
    sent.on("response", (answer) => resolve(answer.on("error", () => {}))); // its reader notices the end
    sent.on("error", ({ syscall, message }: NodeJS.ErrnoException) => {
      const code = syscall === "connect" || options.method === "GET" ? "NO_LEADER" : "LOST";
      reject(new KvError(code, `the leader's HTTP address ${address} did not answer this coordinator: ${message}`));
    });
    sent.end();
  });
}

export function passBack(answer: IncomingMessage, reply: FastifyReply): FastifyReply {
  const { connection: _connection, ...headers } = answer.headers;
  return reply
    .code(answer.statusCode ?? 502)
    .headers(headers)
    .send(answer);
}

/** Where the leader serves REST, if a refusal says so. */
export function leaderHttpOf(thrown: unknown): string | undefined {
  const leaderHttp = thrown instanceof KvError && thrown.code === "NOT_LEADER" && thrown.details["leaderHttp"];
  return typeof leaderHttp === "string" ? leaderHttp : undefined;
}
