// Helpers for the tests of shared/net: a server that records the events of its connections, and
// plain sockets that can send anything.
import type { Socket } from "node:net";
import { connect } from "node:net";
import type { ConnectionHandlers, ConnectionOptions, NdjsonConnection } from "../../../shared/net/connection.ts";
import type { LineProblem } from "../../../shared/net/line-reader.ts";
import type { Listener } from "../../../shared/net/listener.ts";
import { listen } from "../../../shared/net/listener.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import { until } from "../../support/polling.ts";

export const OPTIONS: ConnectionOptions = { lineBytesMax: 1024, requireObjectFirst: false, outputBytesMax: 1 << 24 };

/** Records the events of one connection: messages, and the codes of bad lines. */
export class Recorder implements ConnectionHandlers {
  readonly connection: NdjsonConnection;
  readonly events: unknown[] = [];
  readonly closedReasons: string[] = [];
  iterations = 0;
  onLine: (message: Record<string, unknown>) => void = () => {};

  constructor(connection: NdjsonConnection) {
    this.connection = connection;
  }

  lines(messages: Record<string, unknown>[]): void {
    this.iterations++;
    for (const message of messages) {
      this.events.push(message);
      this.onLine(message);
    }
  }

  badLine(problem: LineProblem): void {
    this.events.push(problem.code);
    this.connection.send({ status: "error", message: problem.message });
  }

  closed(reason: string): void {
    this.closedReasons.push(reason);
  }
}

export interface TestServer extends AsyncDisposable {
  readonly listener: Listener;
  readonly recorders: Recorder[];
}

/** A server that answers each line with ok, unless the test replaces `onLine` of a recorder. */
export async function testServer(
  options: Partial<ConnectionOptions> = {},
  limits: { connectionsMax?: number; host?: string; port?: number } = {},
): Promise<TestServer> {
  const recorders: Recorder[] = [];
  const { connectionsMax = 10_000, host = "127.0.0.1", port = 0 } = limits;
  const connection = { ...OPTIONS, ...options };
  const owner = { security: NO_SECURITY, kind: "coordinator" } as const;
  const listener = await listen({ host, port, connectionsMax, connection, ...owner }, (accepted) => {
    const recorder = new Recorder(accepted);
    recorder.onLine = (message) => accepted.send({ id: message["id"], status: "ok" });
    recorders.push(recorder);
    return recorder;
  });
  return { listener, recorders, [Symbol.asyncDispose]: () => listener.close() };
}

export interface RawClient {
  readonly socket: Socket;
  /** Everything received so far. */
  readonly text: () => string;
  /** Whether this end has closed. The server may notice a little later. */
  readonly ended: () => boolean;
}

/** A connected plain socket. */
export async function rawClient(server: TestServer): Promise<RawClient> {
  const socket = connect({ host: "127.0.0.1", port: server.listener.port, noDelay: true });
  let text = "";
  let ended = false;
  socket.on("data", (chunk) => (text += chunk.toString("utf8")));
  socket.on("error", () => {}); // tests reset connections on purpose
  socket.on("close", () => (ended = true));
  await new Promise((resolve) => socket.once("connect", resolve));
  return { socket, text: () => text, ended: () => ended };
}

/** Waits for connection number `count`, and returns its recorder. */
export async function recorderOf(server: TestServer, count = 1): Promise<Recorder> {
  await until(`${count} connections accepted`, () => server.recorders.length >= count);
  const recorder = server.recorders[count - 1];
  if (recorder === undefined) throw new Error("no such connection");
  return recorder;
}
