// Relays a request or an event stream to the leader. forward.ts decides which requests are relayed.
//
// A write cannot take effect after the relay has given it up (C15): it carries a deadline on the
// leader's own clock, and the leader refuses it afterwards. And everything that is relayed ends when
// its leader is replaced, because a stalled process neither answers nor closes its connections.

import { request as httpRequest, type ClientRequest, type IncomingMessage } from "node:http";
import { request as httpsRequest } from "node:https";
import { buffer } from "node:stream/consumers";
import type { FastifyReply, FastifyRequest } from "fastify";
import { KvError } from "../../../shared/errors.ts";
import { DEADLINE_MS_MAX } from "../../../shared/limits.ts";
import type { Credentials } from "../../../shared/net/auth.ts";
import { lookupHost } from "../../../shared/net/lookup.ts";
import { parseAddress } from "../../../shared/model/address.ts";
import { tlsClientOptions } from "../../../shared/net/sockets.ts";
import { monotonicMs, wallClockMs } from "../../../shared/process/clock.ts";
import { clearInterval, clearTimeout, setInterval, setTimeout } from "../../../shared/process/timers.ts";
import { PROTOCOL_VERSIONS } from "../../../shared/protocol/version.ts";
import type { Backend } from "../backend.ts";
import { CLOCK_HEADER, LIVE_PATH } from "../health.ts";
import { beginEvents, EVENT_TYPE } from "../watch.ts";

/** Set by the console. Another origin cannot send it without a CORS preflight. */
const RELAY_HEADER = "x-holdfast-relay";
/** The request must not begin after this time on the leader's clock, in ms since 1970. */
const ARRIVE_BY_HEADER = "x-holdfast-arrive-by";
const ASKED = "page";
const PASSED_ON = "coordinator";
/** Relayed for an application, whose requests count in the metrics. */
const PASSED_ON_FOR_APPLICATION = "application";
/** Longer than any request takes. */
const CALL_MS = DEADLINE_MS_MAX + 5_000;
/** The console's stream begins at once. */
const STREAM_MS = 20_000;
/** How long the leader may take to tell its time. */
const CLOCK_MS = 5_000;
/** How often a relayed request checks that its leader is still the leader. */
const CHECK_MS = 1_000;
/** The time that a write has to reach the leader, unless its `timeoutMs` is shorter. */
const TRANSIT_MS = 1_500;
/** A large body gets more: 1 ms for this many bytes. */
const TRANSIT_BYTES_PER_MS = 100;
/** How long the leader's own answer may take beyond `timeoutMs`. */
const ANSWER_MS = 500;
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

/** Whether it is a relayed write that has missed its deadline. */
export function isLate({ headers }: Pick<FastifyRequest, "headers">): boolean {
  const arriveBy = headers[ARRIVE_BY_HEADER];
  return arriveBy !== undefined && Number(arriveBy) < wallClockMs();
}

type Relayed = Pick<FastifyRequest, "id" | "method" | "url" | "query" | "headers" | "body" | "socket">;

export interface LeaderAddresses {
  /** As `hello` names it. */
  readonly address: unknown;
  readonly http: string;
}

/** The leader that a refusal names, if it serves REST. */
export function leaderOf(thrown: unknown): LeaderAddresses | undefined {
  if (!(thrown instanceof KvError) || thrown.code !== "NOT_LEADER") return undefined;
  const { leader, leaderHttp } = thrown.details;
  return typeof leaderHttp === "string" ? { address: leader, http: leaderHttp } : undefined;
}

export interface LeaderAnswer {
  readonly message: IncomingMessage;
  /** Undefined for events, which are read from `message` as they come. */
  readonly body: Buffer | undefined;
}

/** One use of the relay. */
interface Trip {
  readonly signal: AbortSignal;
  readonly giveUp: (why: string) => void;
  /** Stops checking the leader. */
  readonly end: () => void;
}

export class HttpRelay {
  readonly #backend: Backend;
  readonly #credentials: Credentials;
  readonly #sharesClock: boolean;

  /** @param sharesClock Whether all coordinators run on this machine. That saves a round trip. */
  constructor(backend: Backend, credentials: Credentials, sharesClock = false) {
    this.#backend = backend;
    this.#credentials = credentials;
    this.#sharesClock = sharesClock;
  }

  /**
   * Relays a request once, with the caller's token.
   * @throws KvError NO_LEADER if it has had no effect, LOST if a write may have been applied
   */
  async ask(leader: LeaderAddresses, request: Relayed): Promise<LeaderAnswer> {
    const { timeoutMs } = request.query as { readonly timeoutMs?: number };
    const isRead = request.method === "GET" || request.method === "HEAD";
    const body = payloadOf(request);
    const allowedMs = TRANSIT_MS + (body?.length ?? 0) / TRANSIT_BYTES_PER_MS;
    const arriveByMs = monotonicMs() + Math.min(allowedMs, timeoutMs ?? DEADLINE_MS_MAX);
    const { signal, giveUp, end } = this.#begin(leader, arriveByMs);
    const overdue = (): void => giveUp("timeoutMs has passed");
    const timer = timeoutMs === undefined ? undefined : setTimeout(overdue, timeoutMs + ANSWER_MS);
    try {
      const deadline = isRead ? {} : await this.#deadlineHeader(leader, arriveByMs, signal);
      // A client that has given up may have written the key again since.
      if (!request.socket.writable) throw unreachableLeader(leader.http, "the client has disconnected");
      // Fastify answers a HEAD with the length of the body that it is given, and drops that body.
      const method = isRead ? "GET" : request.method;
      const headers = { ...headersFor(request, body), ...deadline };
      const passed = { tls: this.#credentials.tls, method, path: request.url, headers, body, limitMs: CALL_MS, signal };
      const answer = await answerOf(await ask(leader.http, passed), passed, leader.http);
      if (answer.body === undefined) answer.message.once("close", end);
      else end();
      return answer;
    } catch (error) {
      end();
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * Opens an event stream of the leader, with this coordinator's own token.
   * @throws KvError NO_LEADER
   */
  async stream(leader: LeaderAddresses, path: string): Promise<IncomingMessage> {
    const { token, tls } = this.#credentials;
    const headers = { accept: EVENT_TYPE, ...(token !== undefined && { authorization: `Bearer ${token}` }) };
    const { signal, end } = this.#begin(leader, 0);
    try {
      const answer = await ask(leader.http, { tls, method: "GET", path, headers, limitMs: STREAM_MS, signal });
      if (answer.statusCode === 200) return answer.once("close", end);
      answer.destroy();
      throw unreachableLeader(leader.http, `it answered ${answer.statusCode}`);
    } catch (error) {
      end();
      throw error;
    }
  }

  /**
   * Gives up when the leader has been replaced. It gets one check to deliver its last replies.
   * @param notBeforeMs Until then a write could still arrive, and that process could lead again.
   */
  #begin(leader: LeaderAddresses, notBeforeMs: number): Trip {
    const ending = new AbortController();
    const giveUp = (why: string): void => ending.abort(new Error(why));
    let wasReplaced = false;
    const check = async (): Promise<void> => {
      const hello = await this.#backend.call<"hello">({ op: "hello", versions: PROTOCOL_VERSIONS });
      const isReplaced = hello.leader !== undefined && hello.leader !== leader.address;
      if (isReplaced && wasReplaced && monotonicMs() > notBeforeMs) giveUp("another coordinator has taken over");
      wasReplaced = isReplaced;
    };
    const timer = setInterval(() => void check().catch((error: unknown) => ending.abort(error)), CHECK_MS).unref();
    return { signal: ending.signal, giveUp, end: () => clearInterval(timer) };
  }

  /**
   * Translates a deadline to the leader's clock, which may differ from ours by any amount. The time
   * that the leader tells is stale when it gets here, so the result errs on the early side.
   * @returns nothing for a leader of an older version, which does not tell its time
   */
  async #deadlineHeader({ http }: LeaderAddresses, atMs: number, signal: AbortSignal): Promise<Record<string, string>> {
    const leaderNowMs = this.#sharesClock ? wallClockMs() : await this.#clockOf(http, signal);
    if (Number.isNaN(leaderNowMs)) return {};
    return { [ARRIVE_BY_HEADER]: String(Math.floor(leaderNowMs + atMs - monotonicMs())) };
  }

  async #clockOf(address: string, signal: AbortSignal): Promise<number> {
    const { tls } = this.#credentials;
    const answer = await ask(address, { tls, method: "GET", path: LIVE_PATH, headers: {}, limitMs: CLOCK_MS, signal });
    return Number(answer.resume().headers[CLOCK_HEADER]);
  }
}

function headersFor(request: Relayed, body: Buffer | undefined): Record<string, string> {
  return {
    ...picked(request.headers, HEADERS_PASSED_ON),
    // A route may have filled in a JSON body that the client has left out.
    ...(body !== undefined && body !== request.body && { "content-type": "application/json" }),
    ...(body !== undefined && { "content-length": String(body.length) }),
    "x-request-id": request.id,
    [RELAY_HEADER]: isFromPage(request) ? PASSED_ON : PASSED_ON_FOR_APPLICATION,
  };
}

async function answerOf(message: IncomingMessage, { method }: Passed, address: string): Promise<LeaderAnswer> {
  if (message.headers["content-type"] === EVENT_TYPE) return { message, body: undefined };
  try {
    return { message, body: await buffer(message) };
  } catch (error) {
    throw lostAnswer(address, method, (error as Error).message);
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
      reject(error.syscall === "connect" ? unreachableLeader(address, why) : lostAnswer(address, method, why));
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

/** A read has no effect, so it can be repeated. */
function lostAnswer(address: string, method: string, why: string): KvError {
  const text = `the request was forwarded to the leader at ${address}, which did not answer: ${why}`;
  return new KvError(method === "GET" ? "NO_LEADER" : "LOST", text);
}

function picked(headers: IncomingMessage["headers"], names: readonly string[]): Record<string, string> {
  const found = names.map((name) => [name, headers[name]] as const);
  return Object.fromEntries(found.filter((entry): entry is [string, string] => typeof entry[1] === "string"));
}
