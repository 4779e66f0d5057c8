// The Redis port: a RESP server that is itself a client of the cluster. It is stateless, so you can
// run several.
//
// It runs in its own process, because a single command takes 15 to 20 µs of CPU, mostly for writing
// to sockets. The leader cannot spare that.
import type { AddressInfo, Server, Socket } from "node:net";
import { Backpressure } from "../../shared/net/backpressure.ts";
import { opened } from "../../shared/net/listener.ts";
import { formatAddress } from "../../shared/model/address.ts";
import { peerOf, serve } from "../../shared/net/sockets.ts";
import type { Security } from "../../shared/net/security.ts";
import { type ContextOptions, createContext } from "./context.ts";
import { RedisConnection, REQUEST_LIMITS } from "./connection.ts";
import { type ClientCounts, RedisMetrics } from "./metrics.ts";
import { encode } from "./resp.ts";
import { RunningRequests } from "./running-requests.ts";
import { type PortContext, RedisSession } from "./session.ts";

const CONNECTIONS_MAX = 10_000;
/** Extra connections that are in their TLS handshake, or being refused. */
const HANDSHAKES_MAX = 1_024;
/** The memory for large requests of all clients together. */
const LARGE_REQUESTS_BYTES_MAX = 64 * 1024 * 1024;

export interface RedisServerOptions extends Omit<ContextOptions, "tokens" | "tls" | "stats" | "clients" | "memory"> {
  readonly host: string;
  /** 0 for any free port. */
  readonly port: number;
  readonly security: Security;
  readonly log: (text: string) => void;
}

export class RedisServer {
  readonly #metrics = new RedisMetrics();
  readonly #server: Server;
  readonly #context: PortContext;
  readonly #backpressure: Backpressure;
  readonly #running = new RunningRequests();
  readonly #connections = new Set<RedisConnection>();
  readonly #log: (text: string) => void;
  #sessions = 0;
  #slowReaders = 0;
  #whenEmpty: () => void = () => {};

  private constructor(options: RedisServerOptions) {
    const { security, log } = options;
    this.#log = log;
    // Clients that have a token need no certificate.
    this.#server = serve(security.credentials.tls, (socket) => this.#accept(socket), security.tokens === undefined);
    this.#server.maxConnections = CONNECTIONS_MAX + HANDSHAKES_MAX;
    this.#backpressure = new Backpressure({
      bytesMax: LARGE_REQUESTS_BYTES_MAX,
      requestBytesMax: REQUEST_LIMITS.requestBytesMax,
      inUse: () => this.#running.largeBytes,
      report: ({ peer }, what) => log(`client ${peer} ${what}`),
    });
    this.#context = createContext({
      ...options,
      memory: this.#backpressure.memory,
      tokens: security.tokens,
      tls: security.credentials.tls,
      stats: () => ({
        port: (this.#server.address() as AddressInfo).port,
        clients: this.#connections.size,
        blocked: this.#context.blocked.count,
        connections: this.#sessions,
        commands: this.#metrics.commands,
      }),
      clients: () => [...this.#connections].map(({ session }) => session),
    });
  }

  /** @throws Error with advice if the port is not available */
  static async start(options: RedisServerOptions): Promise<RedisServer> {
    const server = new RedisServer(options);
    await opened(server.#server, options);
    return server;
  }

  /** `host:port` */
  get address(): string {
    const { address, port } = this.#server.address() as AddressInfo;
    return formatAddress({ host: address, port });
  }

  get clients(): ClientCounts {
    const dropped = this.#backpressure.dropped + this.#slowReaders;
    const subscribed = [...this.#connections].filter(({ session }) => session.subscriptions.size > 0).length;
    return { connected: this.#connections.size, subscribed, dropped };
  }

  async metricsText(version: string): Promise<string> {
    const collections = await this.#context.largeCollections.measure();
    return await this.#metrics.text(this.clients, collections, version);
  }

  /** Accepts no more commands, answers the running ones, and closes all connections. */
  async stop(): Promise<void> {
    this.#server.close();
    for (const connection of this.#connections) connection.end();
    if (this.#connections.size > 0) await new Promise<void>((resolve) => (this.#whenEmpty = resolve));
    await Promise.all([this.#context.hub.close(), this.#context.appClients?.close()]);
  }

  #accept(socket: Socket): void {
    if (this.#connections.size >= CONNECTIONS_MAX) {
      socket.on("error", () => {}).end(encode({ error: "ERR max number of clients reached" }, 2));
      socket.destroySoon();
      return;
    }
    const session = new RedisSession(this.#context, { id: ++this.#sessions, peer: peerOf(socket) });
    const unsubscribe = this.#context.tokens?.onChange(() => session.recheckToken());
    const connection = new RedisConnection(socket, session, {
      backpressure: this.#backpressure,
      running: this.#running,
      metrics: this.#metrics,
      fellBehind: (reason) => {
        this.#slowReaders++;
        this.#log(`client ${session.peer} was closed: ${reason}`);
      },
      closed: () => {
        unsubscribe?.();
        this.#connections.delete(connection);
        if (this.#connections.size === 0) this.#whenEmpty();
      },
    });
    this.#connections.add(connection);
  }
}
