// Who has sent a request: an operator, or an application with one of its tokens. And whether it
// comes from a web page, or through another coordinator.
//
// A route is closed to applications unless it has `forApps`. Such a route reaches the coordinator
// only through `backend.for(request)`, whose messages get the same check as those of the TCP port.

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { KvError } from "../../shared/errors.ts";
import type { Grant } from "../../shared/model/applications.ts";
import type { TokenSet } from "../../shared/net/auth.ts";
import { type HttpCaller, isProbe, tokenIn } from "../../shared/net/http-auth.ts";
import type { Role } from "../../shared/protocol/roles.ts";
import { clearInterval, setInterval } from "../../shared/process/timers.ts";

export interface Sent {
  readonly raw: IncomingMessage;
}

/** Revoking must end a stream within two seconds. */
const RECHECK_MS = 500;

/** Set by the console and by coordinators. Another origin needs a CORS preflight to send it. */
const RELAY_HEADER = "x-holdfast-relay";
export const FROM_COORDINATOR = { [RELAY_HEADER]: "coordinator" } as const;

const CALLERS = new WeakMap<IncomingMessage, HttpCaller>();

export function rememberCaller({ raw }: Sent, caller: HttpCaller): void {
  CALLERS.set(raw, caller);
}

/** Undefined for an operator's request for a single key, which takes the fast path. */
export function callerOf({ raw }: Sent): HttpCaller | undefined {
  return CALLERS.get(raw);
}

/** Undefined for an operator. */
export function appOf(request: Sent): Grant | undefined {
  return callerOf(request)?.grant;
}

/** Whose share of the memory budget a request uses. Empty for an operator. */
export function tokenOf(request: Sent): string {
  const identity = callerOf(request)?.identity;
  return identity !== undefined && "hash" in identity ? identity.hash : "";
}

/** Whether the token may only read, be it an operator's or an application's. */
export function isReadOnly(request: Sent): boolean {
  return callerOf(request)?.isReadOnly === true;
}

/** Whether a web page has sent it: the console, or an application's page through a proxy. */
export function wantsForwarding({ raw: { headers } }: Sent): boolean {
  const sender = headers[RELAY_HEADER];
  return sender === "page" || (sender === undefined && headers["sec-fetch-site"] === "same-origin");
}

export function isFromCoordinator({ raw: { headers } }: Sent): boolean {
  return headers[RELAY_HEADER] === "coordinator";
}

/** Directly, or through another coordinator. */
export function isFromConsole({ raw: { headers } }: Sent): boolean {
  return headers[RELAY_HEADER] === "page" || headers[RELAY_HEADER] === "coordinator";
}

/**
 * Cuts off a response that is still being sent when its token is revoked. This also covers streams
 * that a standby forwards, and clients that have stopped reading.
 */
export function endWhenRevoked(response: ServerResponse, recheck: () => Grant | KvError): void {
  const timer = setInterval(() => {
    if (response.destroyed) return clearInterval(timer);
    const grant = recheck();
    if (response.headersSent && grant instanceof KvError && grant.code === "UNAUTHORIZED") response.destroy();
  }, RECHECK_MS).unref();
  response.once("close", () => clearInterval(timer));
}

/** The open responses of a connection, with the role in which each request was admitted. */
type Admitted = Map<ServerResponse, Role>;

/**
 * Cuts off an operator's open requests when their token is removed from its file: event streams,
 * also forwarded ones, and uploads whose body has yet to arrive. An idle connection stays open,
 * because a proxy may be about to use it with the new token.
 */
export class OperatorRequests {
  readonly #tokens: TokenSet | undefined;
  /** By connection, because a pipelined response gets no event when its connection closes. */
  readonly #admitted = new WeakMap<Socket, Admitted>();

  constructor(tokens: TokenSet | undefined) {
    this.#tokens = tokens;
  }

  admitted(response: ServerResponse, { grant, isReadOnly }: HttpCaller): void {
    const { socket } = response.req;
    if (this.#tokens === undefined || grant !== undefined || isProbe(response.req) || socket.destroyed) return;
    const open = this.#admitted.get(socket) ?? this.#track(socket, this.#tokens);
    open.set(response, isReadOnly ? "read" : "admin");
    response.once("finish", () => open.delete(response));
  }

  #track(socket: Socket, tokens: TokenSet): Admitted {
    const open: Admitted = new Map();
    const unsubscribe = tokens.onChange(() => {
      for (const [{ req }, role] of open)
        if (tokens.roleOf(tokenIn(req.headers.authorization)) !== role) socket.destroy();
    });
    socket.once("close", unsubscribe);
    this.#admitted.set(socket, open);
    return open;
  }
}
