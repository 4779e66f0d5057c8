// Token authentication for the HTTP ports, and the defences against pages of other web sites.
// auth.ts has the tokens themselves.

import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import { isIP, type Socket } from "node:net";
import os from "node:os";
import { KvError } from "../errors.ts";
import { type AppIdentity, type Grant, type Identity, resemblesAppToken, tokenLabel } from "../model/applications.ts";
import {
  appIdentity,
  isMeantForApp,
  NO_TOKEN,
  type RefusalLog,
  refusalLog,
  type TokenSet,
  WRONG_TOKEN,
} from "./auth.ts";
import { peerOf } from "./sockets.ts";

/**
 * Headers of every response: browsers must not sniff content types, nor let other sites embed a
 * response. Over plain HTTP, browsers only send fetch metadata to localhost.
 */
export const BROWSER_LIMITS = {
  "x-content-type-options": "nosniff",
  "cross-origin-resource-policy": "same-site",
} as const;

/** The WWW-Authenticate header of a 401. With `Basic`, browsers prompt for the token. */
export const CHALLENGE = 'Basic realm="holdfast", charset="UTF-8", Bearer realm="holdfast"';

const OPERATORS_ONLY = "this port does not serve applications";

const PROBES: ReadonlySet<string> = new Set(["/livez", "/readyz"]);
const SAFE_METHODS: ReadonlySet<string> = new Set(["GET", "HEAD"]);

/** Whether a request is a health check, which needs no token. */
export function isProbe({ method = "", url = "" }: Partial<Pick<IncomingMessage, "method" | "url">>): boolean {
  return SAFE_METHODS.has(method) && PROBES.has(url.split("?", 1)[0] ?? "");
}

export interface HttpAuthenticatorOptions {
  /** Undefined if no token is required. */
  readonly tokens: TokenSet | undefined;
  /** Names of this server, in addition to `localhost`, the machine's name and all IP addresses. */
  readonly names: readonly string[];
  /** Logs failed authentication, rate-limited. */
  readonly log?: ((text: string) => void) | undefined;
  /** What an application's token opens. Default: this port refuses all of them. */
  readonly grantOf?: ((identity: AppIdentity) => Grant | KvError) | undefined;
}

export interface HttpCaller {
  readonly identity: Identity;
  /** Undefined for an operator. */
  readonly grant?: Grant;
  readonly isReadOnly: boolean;
}

const ANONYMOUS: HttpCaller = { identity: { operator: "no token" }, isReadOnly: false };

export interface RequestHead {
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  /** Names the client in the log. */
  readonly socket?: Pick<Socket, "remoteAddress" | "remotePort">;
}

/**
 * Decides whether an HTTP request is allowed, before its body is read. Checks three headers:
 *
 * - Host, if there are no tokens: it must name this machine. Otherwise any web site could point its
 *   own name at our address and read everything (DNS rebinding).
 * - Origin, or what browsers send in its place: pages of other web sites are refused. They could
 *   misuse a token that the browser knows, or find out which keys exist.
 * - Authorization: the token, as `Bearer` or as the password of `Basic`. A reader's token is good
 *   for GET and HEAD. An application's token is checked even if the cluster requires none.
 *
 * `/livez` and `/readyz` need no token, because the tools that call them have none.
 */
export class HttpAuthenticator {
  readonly #tokens: TokenSet | undefined;
  readonly #names: ReadonlySet<string>;
  readonly #refused: RefusalLog;
  readonly #grantOf: HttpAuthenticatorOptions["grantOf"];
  /** Caches the last valid Host header, because most requests have the same one. */
  #ourHost: string | undefined;

  constructor({ tokens, names, log = () => {}, grantOf }: HttpAuthenticatorOptions) {
    this.#tokens = tokens;
    this.#grantOf = grantOf;
    this.#refused = refusalLog(log);
    this.#names = new Set([...names, os.hostname(), "localhost"].map((name) => name.toLowerCase()));
  }

  /** Returns why the request is refused, or undefined if it is allowed. */
  refusal(request: RequestHead): KvError | undefined {
    const caller = this.callerOf(request, false);
    return caller instanceof KvError ? caller : undefined;
  }

  /**
   * Returns who has sent the request, or UNAUTHORIZED, FORBIDDEN or NO_LEADER.
   * @param forApps Whether applications may use its path.
   */
  callerOf(request: RequestHead, forApps: boolean): HttpCaller | KvError {
    const { method, url, headers, socket } = request;
    const isSafe = SAFE_METHODS.has(method);
    if (this.#tokens === undefined && !this.#isOurName(headers.host))
      return new KvError("FORBIDDEN", "Host: this is not a name of this server; use its IP address or --advertise");
    if (isFromOtherSite(headers, isSafe))
      return new KvError("FORBIDDEN", "Origin: pages of other web sites may not use this server");
    if (isProbe({ method, url })) return ANONYMOUS;
    const token = tokenIn(headers.authorization);
    if (isMeantForApp(token, this.#tokens)) return this.#application(request, appIdentity(token), forApps);
    if (this.#tokens === undefined && !mentionsAppToken(headers.authorization)) return ANONYMOUS;
    const operator = this.#tokens?.identify(token);
    if (operator === undefined) {
      const wrong = this.#tokens === undefined ? "the application's token is in the wrong place" : WRONG_TOKEN;
      const why = headers.authorization === undefined ? NO_TOKEN : wrong;
      this.#refused(peerOf(socket), why);
      return new KvError("UNAUTHORIZED", `${why}; send Authorization: Bearer <token>, or use it as the password`);
    }
    const isReadOnly = operator.role !== "admin";
    if (!isReadOnly || isSafe) return { identity: { operator: operator.name }, isReadOnly };
    this.#refused(peerOf(socket), `${operator.name} may only read`);
    return new KvError("FORBIDDEN", `${method}: this token may only read; use an admin's token`);
  }

  /** The coordinator checks each operation of an application, also whether it may write. */
  #application({ method, url, socket }: RequestHead, identity: AppIdentity, forApps: boolean): HttpCaller | KvError {
    const grant = this.#grantOf?.(identity);
    if (grant === undefined) {
      this.#refused(peerOf(socket), OPERATORS_ONLY);
      return new KvError("FORBIDDEN", `${OPERATORS_ONLY}; use the REST API of a coordinator`);
    }
    if (grant instanceof KvError) {
      if (!grant.retryable) this.#refused(peerOf(socket), grant.message);
      return new KvError(grant.code, grant.message); // its details are for the client library
    }
    if (forApps) return { identity, grant, isReadOnly: grant.readOnly };
    this.#refused(peerOf(socket), `${tokenLabel(grant)}: ${method} /${firstSegment(url)} is for operators`);
    return new KvError("FORBIDDEN", `this path is for operators, and ${tokenLabel(grant)} is an application's token`);
  }

  /** A browser always sends a Host header, so a request without one is harmless. */
  #isOurName(host: string | undefined): boolean {
    if (host === undefined || host === this.#ourHost) return true;
    const name = host.replace(/:\d*$/, "").toLowerCase();
    const isOurs = isIP(name.replace(/^\[(.*)\]$/, "$1")) !== 0 || this.#names.has(name);
    if (isOurs) this.#ourHost = host;
    return isOurs;
  }
}

/** Whether a page of another web site made the browser send this request. */
function isFromOtherSite(headers: IncomingHttpHeaders, isSafe: boolean): boolean {
  const { origin, host } = headers;
  if (origin !== undefined) return hostOf(origin) !== host?.toLowerCase();
  const site = headers["sec-fetch-site"];
  if (site !== "cross-site") return site === "same-site" && !isSafe;
  // Following a link from another site is harmless. But a page that embeds `/keys/…` as an object,
  // or prefetches it, can observe whether that fails.
  return !isSafe || (headers["sec-fetch-dest"] ?? "document") !== "document";
}

/** Undefined for anything that is not an origin, such as `null`. */
function hostOf(origin: string): string | undefined {
  return /^https?:\/\/([^/]+)$/.exec(origin.toLowerCase())?.[1];
}

/** For the log. The rest of a path may have keys. */
function firstSegment(url: string): string {
  return /^\/([a-z]{1,32})\b/.exec(url)?.[1] ?? "";
}

/** Without operators' tokens, a header that is ignored would make its sender an operator (A7). */
function mentionsAppToken(authorization: string | undefined): boolean {
  if (authorization === undefined) return false;
  const decoded = Buffer.from(authorization.replace(/^basic +/i, ""), "base64").toString("utf8");
  return resemblesAppToken(authorization) || resemblesAppToken(decoded);
}

export function tokenIn(authorization: string | undefined): string | undefined {
  if (authorization === undefined) return undefined;
  const [, scheme = "", value = ""] = /^(\w+) +(\S+) *$/.exec(authorization) ?? [];
  if (scheme.toLowerCase() === "bearer") return value;
  if (scheme.toLowerCase() !== "basic") return undefined;
  const text = Buffer.from(value, "base64").toString("utf8");
  return text.slice(text.indexOf(":") + 1);
}
