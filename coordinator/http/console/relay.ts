// Relays a web page's requests to the leader, because the same-origin policy ties the page to the
// coordinator that served it. A request from another coordinator is never relayed again, which
// prevents loops. Other clients get a 307 redirect (http-server.ts), except in a cluster of
// `./runtime up` (forward.ts).

import { request as httpRequest, type ClientRequest, type IncomingMessage } from "node:http";
import { request as httpsRequest } from "node:https";
import { buffer } from "node:stream/consumers";
import type { FastifyReply, FastifyRequest } from "fastify";
import { KvError } from "../../../shared/errors.ts";
import { DEADLINE_MS_MAX } from "../../../shared/limits.ts";
import type { Credentials } from "../../../shared/net/auth.ts";
import { lookupHost } from "../../../shared/net/lookup.ts";
import { parseAddress, tlsClientOptions } from "../../../shared/net/sockets.ts";
import { clearTimeout, setTimeout } from "../../../shared/process/timers.ts";
import { beginEvents, EVENT_TYPE } from "../watch.ts";

/** Set by the console. Another origin cannot send it without a CORS preflight. */
export const RELAY_HEADER = "x-holdfast-relay";
/** From forward.ts: the request must not begin after this time, in ms since 1970. */
export const ARRIVE_BY_HEADER = "x-holdfast-arrive-by";
const ASKED = "page";
const PASSED_ON = "coordinator";
/** Relayed for an application, whose requests count in the metrics. */
const PASSED_ON_FOR_APPLICATION = "application";
/** Longer than any request takes. */
const CALL_MS = DEADLINE_MS_MAX + 5_000;
/** The console's stream begins at once. */
const STREAM_MS = 20_000;
const HEADERS_PASSED_ON = ["accept", "authorization", "content-type", "if-match", "if-none-match", "last-event-id"];
const HEADERS_PASSED_BACK = [
  "cache-control",
  "content-type",
  "etag",
  "location",
  "retry-after",
  "allow",
  "vary",
  "www-authenticate",
];

/**
 * Whether to relay the request if this coordinator does not lead. An application's pages come
 * through a proxy, and cannot follow a cross-origin redirect. Sec-Fetch-Site identifies them.
 */
export function wantsRelay({ headers }: Pick<FastifyRequest, "headers">): boolean {
  const asked = headers[RELAY_HEADER];
  return asked === ASKED || (asked === undefined && headers["sec-fetch-site"] === "same-origin");
}

/** Whether it came from another coordinator, for the console. */
export function wasRelayed({ headers }: Pick<FastifyRequest, "headers">): boolean {
  return headers[RELAY_HEADER] === PASSED_ON;
}

/** Whether it came from another coordinator, for any client. */
export function isFromCoordinator({ headers }: Pick<FastifyRequest, "headers">): boolean {
  return headers[RELAY_HEADER] === PASSED_ON || headers[RELAY_HEADER] === PASSED_ON_FOR_APPLICATION;
}

/** Whether it comes from a console page, directly or through another coordinator. */
export function isFromPage({ headers }: Pick<FastifyRequest, "headers">): boolean {
  return headers[RELAY_HEADER] === ASKED || headers[RELAY_HEADER] === PASSED_ON;
}

type Relayed = Pick<FastifyRequest, "id" | "method" | "url" | "headers" | "body">;

export interface LeaderAnswer {
  readonly message: IncomingMessage;
  /** Undefined for events, which are read from `message` as they come. */
  readonly body: Buffer | undefined;
}

/**
 * Relays a request, with the caller's token.
 * @throws KvError NO_LEADER if nothing was sent, LOST if the request may have arrived
 */
export async function askLeader(
  leaderHttp: string,
  request: Relayed,
  { tls }: Credentials,
  { signal, arriveBy }: { readonly signal?: AbortSignal; readonly arriveBy?: number } = {},
): Promise<LeaderAnswer> {
  const body = payloadOf(request);
  const headers = {
    ...picked(request.headers, HEADERS_PASSED_ON),
    // A route may have filled in a JSON body that the client has left out.
    ...(body !== undefined && body !== request.body && { "content-type": "application/json" }),
    ...(body !== undefined && { "content-length": String(body.length) }),
    "x-request-id": request.id,
    ...(arriveBy !== undefined && { [ARRIVE_BY_HEADER]: String(Math.floor(arriveBy)) }),
    [RELAY_HEADER]: isFromPage(request) ? PASSED_ON : PASSED_ON_FOR_APPLICATION,
  };
  // Fastify answers a HEAD with the length of the body that it is given, and drops that body.
  const method = request.method === "HEAD" ? "GET" : request.method;
  const message = await ask(leaderHttp, { tls, method, path: request.url, headers, body, limitMs: CALL_MS, signal });
  if (message.headers["content-type"] === EVENT_TYPE) return { message, body: undefined };
  try {
    return { message, body: await buffer(message) };
  } catch (error) {
    throw lostAnswer(leaderHttp, (error as Error).message);
  }
}

/** The body of a request, which has been parsed, as bytes. */
export function payloadOf({ body }: Pick<Relayed, "body">): Buffer | undefined {
  if (body === undefined) return undefined;
  return Buffer.isBuffer(body) ? body : Buffer.from(JSON.stringify(body));
}

export function sendAnswer({ message, body }: LeaderAnswer, reply: FastifyReply): FastifyReply {
  if (body === undefined) return passOn(message, reply);
  const { statusCode = 502, headers } = message;
  return reply
    .code(statusCode)
    .headers(picked(headers, HEADERS_PASSED_BACK))
    .send(statusCode === 304 ? undefined : body);
}

/** Pipes an event stream. If the leader dies, the stream ends and the client reconnects. */
function passOn(events: IncomingMessage, reply: FastifyReply): FastifyReply {
  const output = beginEvents(reply);
  events.pipe(output, { end: false });
  events.once("close", () => output.end());
  output.once("close", () => events.destroy());
  output.on("error", () => events.destroy()); // a server that is closing has ended the output
  if (output.destroyed) events.destroy();
  return reply;
}

/**
 * Opens the leader's console stream.
 * @throws KvError if that fails
 */
export async function relayStream(
  leaderHttp: string,
  path: string,
  { token, tls }: Credentials,
): Promise<IncomingMessage> {
  const answer = await ask(leaderHttp, {
    tls,
    method: "GET",
    path,
    limitMs: STREAM_MS,
    headers: { accept: "text/event-stream", ...(token !== undefined && { authorization: `Bearer ${token}` }) },
  });
  if (answer.statusCode === 200) return answer;
  answer.destroy();
  throw unreachableLeader(leaderHttp, `it answered ${answer.statusCode}`);
}

interface Passed {
  readonly tls: Credentials["tls"];
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: Buffer | undefined;
  /** Until the answer begins. */
  readonly limitMs: number;
  readonly signal?: AbortSignal | undefined;
}

function ask(address: string, { tls, method, path, headers, body, limitMs, signal }: Passed): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const { host, port } = parseAddress(address);
    const options = {
      host,
      port,
      lookup: lookupHost,
      path,
      method,
      headers: { [RELAY_HEADER]: PASSED_ON, ...headers },
      signal,
    };
    const requestOf = (answered: (answer: IncomingMessage) => void): ClientRequest =>
      tls === undefined
        ? httpRequest(options, answered)
        : httpsRequest({ ...options, ...tlsClientOptions(tls, host) }, answered);
    const request = requestOf((answer) => {
      clearTimeout(timer);
      answer.on("error", () => {}); // the reader notices that it has ended
      resolve(answer);
    });
    const timer = setTimeout(() => request.destroy(new Error(`no answer within ${limitMs} ms`)), limitMs);
    request.on("error", (error: NodeJS.ErrnoException) => {
      clearTimeout(timer);
      const why = signal?.aborted === true ? (signal.reason as Error).message : error.message;
      reject(error.syscall === "connect" ? unreachableLeader(address, why) : lostAnswer(address, why));
    });
    request.end(body);
  });
}

function unreachableLeader(address: string, why: string): KvError {
  return new KvError(
    "NO_LEADER",
    `the leader's HTTP address ${address} could not be reached through this coordinator: ${why}`,
  );
}

function lostAnswer(address: string, why: string): KvError {
  return new KvError("LOST", `the request was forwarded to the leader at ${address}, which did not answer: ${why}`);
}

function picked(headers: IncomingMessage["headers"], names: readonly string[]): Record<string, string> {
  const found = names.map((name) => [name, headers[name]] as const);
  return Object.fromEntries(found.filter((entry): entry is [string, string] => typeof entry[1] === "string"));
}
