// Token authentication, for the TCP ports and for HTTP.
//
// A cluster can require a token. There are two kinds: admin and read-only (see
// shared/protocol/roles.ts). A TCP client sends its token in its first message:
//
//   {"id":1,"op":"hello","versions":[1,1],"token":"…"}
//
// A token never appears in a log line, an error message or on a command line.

import { createHash, timingSafeEqual } from "node:crypto";
import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import { isIP, type Socket } from "node:net";
import os from "node:os";
import { mayRead, type Port, type Role } from "../protocol/roles.ts";
import { errorAnswer, KvError } from "../errors.ts";
import { monotonicMs } from "../process/clock.ts";
import { PROTOCOL_VERSIONS } from "../protocol/version.ts";
import type { ConnectionHandlers, NdjsonConnection } from "./connection.ts";
import type { LineProblem } from "./line-reader.ts";
import { peerOf, type TlsMaterial } from "./sockets.ts";

/** What a process presents on outgoing connections. */
export interface Credentials {
  /** Undefined if the cluster requires none. */
  readonly token?: string | undefined;
  /** Undefined for plain TCP. */
  readonly tls?: TlsMaterial | undefined;
}

/** Other requests between processes of the cluster count from 1. */
export const TOKEN_HELLO_ID = 0;

/** The first message on a connection between two processes of the cluster. */
export function tokenHello(token: string): object {
  return { id: TOKEN_HELLO_ID, op: "hello", versions: PROTOCOL_VERSIONS, token };
}

/** Shorter tokens could be guessed. */
const TOKEN_CHARS_MIN = 16;
const TOKEN_CHARS_MAX = 256;
const TOKENS_MAX = 16;

/**
 * Parses one token per line. Blank lines and comments (`#`) are skipped.
 *
 * A process presents the first token and accepts all of them, so a token can be rotated while the
 * cluster runs.
 * @param where The name of the file or variable, for error messages.
 * @throws Error
 */
export function parseTokens(text: string, where: string): string[] {
  const lines = text.split("\n").map((line) => line.trim());
  const tokens = lines.filter((line) => line !== "" && !line.startsWith("#"));
  if (tokens.length === 0) throw new Error(`${where} has no token; create one with: openssl rand -hex 32`);
  if (tokens.length > TOKENS_MAX) throw new Error(`${where} has more than ${TOKENS_MAX} tokens; remove the old ones`);
  if (tokens.every(isToken)) return tokens;
  const form = `${TOKEN_CHARS_MIN} to ${TOKEN_CHARS_MAX} printable characters without spaces`;
  throw new Error(`${where} has a malformed token; it needs ${form}. Create one with: openssl rand -hex 32`);
}

export function isToken(text: string): boolean {
  return /^[\x21-\x7e]+$/.test(text) && text.length >= TOKEN_CHARS_MIN && text.length <= TOKEN_CHARS_MAX;
}

/** The tokens that a server accepts. */
export class TokenSet {
  readonly #tokens: readonly { readonly digest: Buffer; readonly role: Role }[];

  /** A token that is in both lists is an admin's. */
  constructor(tokens: { readonly admin: readonly string[]; readonly read: readonly string[] }) {
    const admin = tokens.admin.map((token) => ({ digest: digestOf(token), role: "admin" as const }));
    const read = tokens.read.map((token) => ({ digest: digestOf(token), role: "read" as const }));
    this.#tokens = [...read, ...admin];
  }

  /**
   * The role of a token, or undefined. A trailing line break is ignored, because token files have
   * one. Compares with every token in constant time, to prevent timing attacks.
   */
  roleOf(presented: unknown): Role | undefined {
    if (typeof presented !== "string") return undefined;
    const digest = digestOf(presented.replace(/\r?\n?$/, ""));
    let role: Role | undefined;
    for (const token of this.#tokens) if (timingSafeEqual(token.digest, digest)) role = token.role;
    return role;
  }
}

function digestOf(token: string): Buffer {
  return createHash("sha256").update(token).digest();
}

/** Deadline for a new connection to authenticate. */
const HELLO_MS_MAX = 10_000;
/** Line limit before authentication. A hello is shorter, but its chunk may hold more lines. */
const LINE_BYTES_BEFORE_TOKEN = 128 * 1024;
/** Rate limit for logging refused clients, so that they cannot flood the log. */
const REPORT_INTERVAL_MS = 1_000;

export type RefusalLog = (peer: string, why: string) => void;

/** Logs failed authentication, rate-limited. */
export function refusalLog(log: (text: string) => void): RefusalLog {
  let loggedAtMs = Number.NEGATIVE_INFINITY;
  return (peer, why) => {
    if (monotonicMs() - loggedAtMs < REPORT_INTERVAL_MS) return;
    loggedAtMs = monotonicMs();
    log(`refused ${peer}: ${why}`);
  };
}

const NO_TOKEN = "this cluster requires a token";
const WRONG_TOKEN = "the token does not belong to this cluster";

type Message = Record<string, unknown>;

/** Middleware that filters a connection's messages before the port's owner receives them. */
export type Guard = (connection: NdjsonConnection, owner: ConnectionHandlers) => ConnectionHandlers;

interface GuardOptions {
  readonly port: Port;
  readonly tokens: TokenSet;
  readonly refused: RefusalLog;
}

export function tokenGuard(options: GuardOptions): Guard {
  return (connection, owner) => new AuthenticatedHandlers(options, connection, owner);
}

/**
 * Waits for a `hello` with a valid token, and then forwards messages. Before that, only `ping` is
 * answered. Any other message closes the connection without being executed.
 */
class AuthenticatedHandlers implements ConnectionHandlers {
  readonly #options: GuardOptions;
  readonly #connection: NdjsonConnection;
  readonly #owner: ConnectionHandlers;
  readonly #timeout: NodeJS.Timeout;
  #role: Role | undefined;

  constructor(options: GuardOptions, connection: NdjsonConnection, owner: ConnectionHandlers) {
    this.#options = options;
    this.#connection = connection;
    this.#owner = owner;
    connection.limitLines(LINE_BYTES_BEFORE_TOKEN);
    this.#timeout = setTimeout(() => connection.close("no token was sent in time"), HELLO_MS_MAX).unref();
  }

  lines(messages: Message[]): void {
    if (this.#role === "admin") return this.#owner.lines(messages);
    const allowed: Message[] = [];
    for (const message of messages) {
      if (!this.#connection.open) break;
      const passed = this.#role === undefined ? this.#authenticate(message) : message;
      if (passed && this.#isAllowed(passed)) allowed.push(passed);
    }
    if (allowed.length > 0 && this.#connection.open) this.#owner.lines(allowed);
  }

  badLine(problem: LineProblem): void {
    this.#owner.badLine(problem);
    if (this.#role === undefined) this.#connection.close("a malformed line instead of a token");
  }

  closed(reason: string): void {
    clearTimeout(this.#timeout);
    this.#owner.closed(reason);
  }

  /** Returns the hello without its token, if the token is valid. */
  #authenticate(message: Message): Message | undefined {
    const { token, ...rest } = message;
    if (message["op"] === "ping") {
      this.#connection.send({ id: idOf(message), status: "ok" });
      return undefined;
    }
    this.#role = message["op"] === "hello" ? this.#options.tokens.roleOf(token) : undefined;
    if (this.#role === undefined) {
      this.#reject(message);
      return undefined;
    }
    clearTimeout(this.#timeout);
    this.#connection.limitLines();
    return rest;
  }

  #reject(message: Message): void {
    const isMissing = message["op"] !== "hello" || message["token"] === undefined;
    const why = isMissing ? NO_TOKEN : WRONG_TOKEN;
    const advice = "use --token-file or HOLDFAST_TOKEN, or in the client library the option `token`";
    this.#connection.send({ id: idOf(message), ...errorAnswer(new KvError("UNAUTHORIZED", `${why}; ${advice}`)) });
    this.#connection.close(why);
    this.#options.refused(this.#connection.peer, why);
  }

  #isAllowed(message: Message): boolean {
    if (this.#role === "admin" || mayRead(this.#options.port, message)) return true;
    const { op } = message;
    const name = typeof op === "string" ? `"${op.slice(0, 32)}"` : "op";
    const text = `${name}: this token may only read; use an admin's token`;
    this.#connection.send({ id: idOf(message), ...errorAnswer(new KvError("FORBIDDEN", text)) });
    return false;
  }
}

/**
 * The id for an answer to an unvalidated message. Lists and objects are dropped: they may be nested
 * so deeply that JSON.stringify throws.
 */
function idOf({ id = null }: Message): unknown {
  return typeof id === "object" ? null : id;
}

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
}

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
 *   for GET and HEAD.
 *
 * `/livez` and `/readyz` need no token, because the tools that call them have none.
 */
export class HttpAuthenticator {
  readonly #tokens: TokenSet | undefined;
  readonly #names: ReadonlySet<string>;
  readonly #refused: RefusalLog;
  /** Caches the last valid Host header, because most requests have the same one. */
  #ourHost: string | undefined;

  constructor({ tokens, names, log = () => {} }: HttpAuthenticatorOptions) {
    this.#tokens = tokens;
    this.#refused = refusalLog(log);
    this.#names = new Set([...names, os.hostname(), "localhost"].map((name) => name.toLowerCase()));
  }

  /** Returns UNAUTHORIZED or FORBIDDEN, or undefined if the request is allowed. */
  refusal({ method, url, headers, socket }: RequestHead): KvError | undefined {
    const isSafe = SAFE_METHODS.has(method);
    if (this.#tokens === undefined && !this.#isOurName(headers.host))
      return new KvError("FORBIDDEN", "Host: this is not a name of this server; use its IP address or --advertise");
    if (isFromOtherSite(headers, isSafe))
      return new KvError("FORBIDDEN", "Origin: pages of other web sites may not use this server");
    if (this.#tokens === undefined || isProbe({ method, url })) return undefined;
    const role = roleOf(this.#tokens, headers.authorization);
    if (role === undefined) {
      const why = headers.authorization === undefined ? NO_TOKEN : WRONG_TOKEN;
      this.#refused(peerOf(socket), why);
      return new KvError("UNAUTHORIZED", `${why}; send Authorization: Bearer <token>, or use it as the password`);
    }
    if (role === "admin" || isSafe) return undefined;
    return new KvError("FORBIDDEN", `${method}: this token may only read; use an admin's token`);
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

function roleOf(tokens: TokenSet, authorization: string | undefined): Role | undefined {
  const [, scheme = "", value = ""] = /^(\w+) +(\S+) *$/.exec(authorization ?? "") ?? [];
  if (scheme.toLowerCase() === "bearer") return tokens.roleOf(value);
  if (scheme.toLowerCase() !== "basic") return undefined;
  const text = Buffer.from(value, "base64").toString("utf8");
  return tokens.roleOf(text.slice(text.indexOf(":") + 1));
}
