// The TCP server: accepts NDJSON connections up to a limit. Further ones get OVERLOADED and are
// closed.

import { once } from "node:events";
import type { AddressInfo, Server } from "node:net";
import type { Port } from "../protocol/roles.ts";
import { preferAccepts } from "./accepting.ts";
import { type Guard, refusalLog, tokenGuard } from "./auth.ts";
import { openFilesMax } from "../process/system-limits.ts";
import { hasHiddenListener } from "./hidden-listener.ts";
import { type ConnectionHandlers, type ConnectionOptions, NdjsonConnection } from "./connection.ts";
import type { InsideNetwork } from "./inside.ts";
import { ndjsonParser } from "./ndjson-parser.ts";
import type { Security } from "./security.ts";
import { type Address, formatAddress } from "../model/address.ts";
import { serve, type Transport } from "./sockets.ts";

export interface ListenOptions {
  /** 127.0.0.1 for this machine only, 0.0.0.0 for all interfaces. */
  readonly host: string;
  /** 0 for any free port. */
  readonly port: number;
  /** Capped at half of the process's limit of open files. */
  readonly connectionsMax: number;
  /** Logs the first connection over the limit, and failed authentication, rate-limited. */
  readonly log?: (message: string) => void;
  /** For every connection. `answerGraceMs` defaults to 2500, just above the default deadline. */
  readonly connection: ConnectionOptions;
  /** With TLS, clients need a certificate, too. */
  readonly security: Security;
  /** Decides which operations a read-only token may use. */
  readonly kind: Port;
  /** Listens only there, and opens no port. */
  readonly inside?: InsideNetwork | undefined;
}

export interface Listener {
  readonly host: string;
  readonly port: number;
  /** The open connections. Always up to date. */
  readonly connections: ReadonlySet<NdjsonConnection>;
  /** The limit in force, which that of open files may have lowered. */
  readonly connectionsMax: number;
  /** Stops accepting, flushes and closes all connections. Takes at most about a second. */
  close(): Promise<void>;
}

const ANSWER_GRACE_MS = 2_500;
/** Connections that wait in the kernel until we accept them. */
export const BACKLOG = 4_096;
/** Refused connections that get an error message. Further ones are dropped immediately. */
const REFUSALS_MAX = 64;
/** TLS connections whose handshake is not complete. */
const HANDSHAKES_MAX = 1_024;

/**
 * @param onConnection Called for each new connection. Returns its handlers.
 * @throws Error with the system's `code`, such as EADDRINUSE
 */
export async function listen(
  options: ListenOptions,
  onConnection: (connection: NdjsonConnection) => ConnectionHandlers,
): Promise<Listener> {
  const limit = limitOf(options.connectionsMax);
  const acceptor = new Acceptor(options, limit, onConnection);
  const { host, port, stop } = options.inside
    ? { ...options, stop: options.inside.listen(options, (socket) => acceptor.accept(socket)) }
    : await openPort(options, limit, acceptor);
  let closing: Promise<void> | null = null;
  const close = (): Promise<void> => {
    stop();
    return (closing ??= acceptor.closeAll());
  };
  return { host, port, connections: acceptor.served, connectionsMax: limit.connectionsMax, close };
}

/** `stop` frees the port. */
async function openPort(
  options: ListenOptions,
  limit: Limit,
  acceptor: Acceptor,
): Promise<Address & { readonly stop: () => void }> {
  const { tls } = options.security.credentials;
  const server = serve(tls, (socket) => acceptor.accept(socket));
  // Connections in their handshake are not counted by the acceptor.
  if (tls) server.maxConnections = limit.connectionsMax + limit.handshakesMax;
  return { ...(await opened(server, options, { exclusive: true })), stop: () => void server.close() };
}

interface Limit {
  readonly connectionsMax: number;
  readonly handshakesMax: number;
  /** The error message for refused connections. */
  readonly message: string;
}

/** Half of the files that this process may open are for connections. */
function limitOf(wanted: number): Limit {
  const filesMax = openFilesMax();
  const connectionsMax = Math.min(wanted, Math.floor(filesMax / 2));
  const reason =
    connectionsMax < wanted
      ? `the limit, because this process may only open ${filesMax} files; raise that with \`ulimit -n\``
      : "the limit; close some";
  const message = `${connectionsMax} connections are open, which is ${reason}, or try again later`;
  return { connectionsMax, handshakesMax: Math.min(HANDSHAKES_MAX, Math.floor(filesMax / 8)), message };
}

/** The connections of one listener, including refused ones that have yet to read their error. */
class Acceptor {
  readonly served = new Set<NdjsonConnection>();
  readonly #refused = new Set<NdjsonConnection>();
  readonly #limit: Limit;
  #log: ((message: string) => void) | undefined;
  readonly #connectionOptions: ConnectionOptions;
  readonly #onConnection: (connection: NdjsonConnection) => ConnectionHandlers;
  readonly #guard: Guard;
  #whenEmpty: () => void = () => {};

  constructor(
    options: ListenOptions,
    limit: Limit,
    onConnection: (connection: NdjsonConnection) => ConnectionHandlers,
  ) {
    this.#limit = limit;
    this.#log = options.log;
    // Inside the process, most chunks are one short line, and a stream would cost more than
    // parsing.
    const parser = options.inside ? {} : { parser: ndjsonParser };
    this.#connectionOptions = { answerGraceMs: ANSWER_GRACE_MS, ...parser, ...options.connection };
    this.#onConnection = onConnection;
    const { log = () => {}, kind: port } = options;
    const { tokens } = options.security;
    this.#guard = tokenGuard({ port, tokens, refused: refusalLog(log) });
  }

  accept(socket: Transport): void {
    const connection = new NdjsonConnection(socket, this.#connectionOptions);
    if (this.served.size >= this.#limit.connectionsMax) this.#refuse(connection);
    else this.#serve(connection);
  }

  closeAll(): Promise<void> {
    return new Promise((resolve) => {
      this.#whenEmpty = resolve;
      for (const connection of this.served) connection.close("the server is closing");
      this.#resolveIfEmpty();
    });
  }

  #serve(connection: NdjsonConnection): void {
    this.served.add(connection);
    const owner = this.#onConnection(connection);
    const handlers = this.#guard(connection, owner);
    connection.start({
      lines: (messages) => handlers.lines(messages),
      badLine: (problem) => handlers.badLine(problem),
      closed: (reason) => {
        this.served.delete(connection);
        handlers.closed(reason);
        this.#resolveIfEmpty();
      },
    });
  }

  #refuse(connection: NdjsonConnection): void {
    const { message } = this.#limit;
    this.#log?.(`refused ${connection.peer}: ${message}`);
    this.#log = undefined;
    this.#refused.add(connection);
    const closed = (): void => {
      this.#refused.delete(connection);
      this.#resolveIfEmpty();
    };
    connection.start({ lines: () => {}, badLine: () => {}, closed });
    if (this.#refused.size > REFUSALS_MAX) return connection.destroy();
    connection.send({ status: "error", code: "OVERLOADED", message, retryable: true });
    connection.close("too many connections");
  }

  #resolveIfEmpty(): void {
    if (this.served.size + this.#refused.size === 0) this.#whenEmpty();
  }
}

/**
 * Makes a server listen, and returns where.
 * @param sharing Workers of `node:cluster` share a port unless it is `exclusive`, which it must be
 * if they would serve different data.
 * @throws Error with advice if the port is not available
 */
export async function opened(
  server: Server,
  { host, port }: Address,
  sharing: { readonly exclusive?: boolean } = {},
): Promise<Address> {
  await checkUnused({ host, port });
  preferAccepts(server);
  await once(server.listen({ host, port, backlog: BACKLOG, ...sharing }), "listening").catch(
    (error: NodeJS.ErrnoException) => Promise.reject(listenError(error, { host, port })),
  );
  // One accept has failed, perhaps for want of file descriptors. The next one may work.
  server.on("error", () => {});
  const bound = server.address() as AddressInfo;
  return { host: bound.address, port: bound.port };
}

/** Call this before listening. @throws Error EADDRINUSE, where the system would not report it */
export async function checkUnused(address: Address): Promise<void> {
  if (await hasHiddenListener(address)) throw listenError(Object.assign(new Error(), { code: "EADDRINUSE" }), address);
}

/** Adds advice to a system error, and keeps its `code`. */
export function listenError(error: NodeJS.ErrnoException, address: Address): Error {
  const where = formatAddress(address);
  const advice: Record<string, string> = {
    EADDRINUSE: `${where} is already in use; stop the process that listens there, or choose another port`,
    EACCES: `not allowed to listen on ${where}; choose a port above 1023`,
    EADDRNOTAVAIL: `${where} is not an address of this machine; choose 127.0.0.1 or 0.0.0.0`,
    ENOTFOUND: `the host name in ${where} is unknown; choose 127.0.0.1 or 0.0.0.0`,
  };
  const message = advice[error.code ?? ""] ?? `cannot listen on ${where}: ${error.message}`;
  return Object.assign(new Error(message, { cause: error }), { code: error.code ?? "LISTEN_FAILED" });
}
