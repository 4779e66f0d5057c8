// Accepts the connections of the HTTP server, and ends them: one whose input is malformed, and all
// of them when the server closes. Both depend on the responses that are still open.

import dns from "node:dns/promises";
import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { Server as SecureServer } from "node:https";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import type { FastifyInstance } from "fastify";
import { KvError } from "../../shared/errors.ts";
import type { Address } from "../../shared/model/address.ts";
import { preferAccepts } from "../../shared/net/accepting.ts";
import { BACKLOG } from "../../shared/net/listener.ts";
import { clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } from "../../shared/process/timers.ts";
import { rawProblem } from "./error-answers.ts";

const END_STREAMS_MS = 20;
/** For a request that is on its way when the server closes, and for the last answers. */
const LINGER_MS = 100;

export class HttpConnections {
  /** The latest response of each connection. Undefined before its first request. */
  readonly #latest = new Map<Socket, ServerResponse | undefined>();
  /** They listen at the other addresses of `localhost`. */
  readonly #others: Server[] = [];
  #isClosing = false;

  track({ server }: FastifyInstance): void {
    preferAccepts(server);
    // With TLS, requests belong to the socket that the handshake created.
    server.on(server instanceof SecureServer ? "secureConnection" : "connection", (socket: Socket) => {
      this.#latest.set(socket, undefined);
      socket.once("close", () => this.#latest.delete(socket));
    });
    server.prependListener("request", ({ socket }, response) => {
      this.#latest.set(socket, response);
      if (this.#isClosing) closeAfter(response, socket);
    });
  }

  /**
   * Listens at the address. `localhost` can have two, and clients try either. Fastify would start a
   * second server for that, with none of our limits and listeners. Here both lead to the same one.
   */
  async listen(app: FastifyInstance, { host, port }: Address): Promise<void> {
    const found = host === "localhost" ? await dns.lookup(host, { all: true }).catch(() => []) : [];
    const [first = host, ...others] = new Set(found.map(({ address }) => address));
    // Otherwise workers of `node:cluster` would share the port, each with its own data.
    await app.listen({ host: first, port, exclusive: true, backlog: BACKLOG });
    const bound = (app.server.address() as AddressInfo).port;
    for (const address of others) {
      const other = createServer({ allowHalfOpen: true, noDelay: true }, (socket) =>
        app.server.emit("connection", socket),
      );
      other.maxConnections = app.server.maxConnections;
      this.#others.push(other.on("error", () => {}));
      // The machine may lack IPv6, although its hosts file has that address.
      await once(other.listen({ host: address, port: bound, exclusive: true, backlog: BACKLOG }), "listening").catch(
        () => {},
      );
    }
  }

  /** For a connection whose request cannot be parsed, or never comes. */
  refuse(error: NodeJS.ErrnoException, socket: Socket): void {
    if (error.code === "ECONNRESET" || !socket.writable) return void socket.destroy();
    socket.end(lastWords(error, this.#latest.get(socket)));
    socket.once("finish", () => socket.destroy());
  }

  /**
   * Graceful shutdown: closes the server once all open requests are answered, or after `drainMs`.
   *
   * Node.js alone would wait for unused and keep-alive connections, and for endless event streams.
   * @param giveUp Called after `drainMs`, while errors can still be sent.
   */
  async close(app: FastifyInstance, drainMs: number, giveUp: () => void): Promise<void> {
    this.#isClosing = true;
    let late = setTimeout(() => {
      giveUp();
      late = setTimeout(() => app.server.closeAllConnections(), LINGER_MS);
    }, drainMs);
    const idle = this.#closeIdleSoon(app);
    for (const [socket, response] of this.#latest) if (response?.writableEnded === false) closeAfter(response, socket);
    // Repeated, because an open request can still begin a stream.
    const ending = setInterval(() => this.#endEventStreams(), END_STREAMS_MS);
    await Promise.all([app.close(), ...this.#others.map((other) => new Promise((resolve) => other.close(resolve)))]);
    clearInterval(ending);
    clearTimeout(idle);
    clearTimeout(late);
  }

  /**
   * Node.js would close idle connections together with the port. A busy client has sent its next
   * request by then, and a reset would leave the outcome unknown.
   */
  #closeIdleSoon({ server }: FastifyInstance): NodeJS.Timeout {
    const closeUsed = server.closeIdleConnections.bind(server);
    server.closeIdleConnections = () => {};
    const closeAll = (): void => {
      closeUsed();
      for (const [socket, response] of this.#latest) {
        if (response === undefined) socket.destroy();
        else if (!response.closed) closeAfter(response, socket);
      }
    };
    // After a stall, timers run before the input is read.
    return setTimeout(() => setImmediate(closeAll), LINGER_MS);
  }

  #endEventStreams(): void {
    for (const response of this.#latest.values()) if (response?.headersSent === true) response.end();
  }
}

/** Without the header, a client would send its next request into a connection that is closing. */
function closeAfter(response: ServerResponse, socket: Socket): void {
  if (!response.headersSent) response.setHeader("connection", "close");
  response.once("close", () => socket.destroySoon());
}

/**
 * The client takes the error for the answer to its oldest open request. If that was complete, it
 * is running, and must not be reported as failed.
 */
function lastWords(error: NodeJS.ErrnoException, latest: ServerResponse | undefined): string {
  const problem = connectionProblem(error);
  if (latest === undefined || latest.writableFinished) return rawProblem(problem);
  if (latest.headersSent || latest.socket === null) return ""; // it might land inside a response
  if (!latest.req.complete) return rawProblem(problem);
  const text = `the request may have been applied, but more bytes followed it, and ${problem.message}`;
  return rawProblem(new KvError("LOST", `${text}. Content-Length must count bytes, not characters`));
}

function connectionProblem({ code = "", message }: NodeJS.ErrnoException): KvError {
  switch (code) {
    case "ERR_HTTP_REQUEST_TIMEOUT":
      return new KvError("SLOW_REQUEST", "the request took too long to arrive");
    case "HPE_HEADER_OVERFLOW":
      return new KvError("HEADERS_TOO_LARGE", "the header fields are longer than 16 KiB together");
    default:
      return new KvError("BAD_REQUEST", `this is not an HTTP request: ${message}`);
  }
}
