// Drives the REST API, with a keep-alive connection for each caller, or a new one for each request.
// It writes HTTP by hand: `node:http` would take about as much CPU time as the server, and hide
// half of a difference.
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { type Caller, type Driver, peerCaller } from "../load/caller.ts";

const HEAD_END = "\r\n\r\n";

/** @param address The base URL */
export async function openRest(address: string, callers: number): Promise<Driver> {
  const url = new URL(address);
  const connections = Array.from({ length: callers }, () => new Connection(url));
  await Promise.all(connections.map(({ socket }) => once(socket, "connect")));
  return {
    caller: (index) => callerOf((...request) => (connections[index] as Connection).request(...request)),
    close: async () => connections.forEach(({ socket }) => socket.destroy()),
  };
}

/** Opens a connection for each request, and closes it after the response. */
export function openReconnectingRest(address: string): Driver {
  const url = new URL(address);
  const caller = callerOf((...request) => {
    const connection = new Connection(url);
    return connection.request(...request).finally(() => connection.socket.destroy());
  });
  return { caller: () => caller, close: async () => {} };
}

function callerOf(request: Connection["request"]): Caller {
  return peerCaller({
    put: (key, value) => request("PUT", key, JSON.stringify({ value })),
    get: (key) => request("GET", key, ""),
  });
}

/** Has one request in flight. */
class Connection {
  readonly socket: Socket;
  readonly #host: string;
  #input = "";
  #settle: (failure?: Error) => void = () => {};

  constructor({ host, hostname, port }: URL) {
    this.#host = host;
    // In latin1, a character is a byte, which is what Content-Length counts.
    this.socket = connect({ host: hostname, port: Number(port), noDelay: true }).setEncoding("latin1");
    this.socket.on("data", (text: string) => this.#received(text));
    this.socket.on("error", () => {}); // "close" follows
    this.socket.on("close", () => this.#settle(new Error("connection closed")));
  }

  request(method: "PUT" | "GET", key: string, body: string): Promise<void> {
    const content = body && `\r\ncontent-type: application/json\r\ncontent-length: ${Buffer.byteLength(body)}`;
    return new Promise((resolve, reject) => {
      this.#settle = (failure) => (failure ? reject(failure) : resolve());
      // Not at once: a caller that repeats its request would starve the timer that ends the turn.
      if (this.socket.destroyed) setImmediate(reject, new Error("connection closed"));
      else this.socket.write(`${method} /keys/${key} HTTP/1.1\r\nhost: ${this.#host}${content}${HEAD_END}${body}`);
    });
  }

  #received(text: string): void {
    this.#input += text;
    const headLength = this.#input.indexOf(HEAD_END);
    if (headLength < 0) return;
    const head = this.#input.slice(0, headLength);
    const bodyLength = Number(/^content-length: (\d+)/im.exec(head)?.[1] ?? 0);
    if (this.#input.length < headLength + HEAD_END.length + bodyLength) return;
    this.#input = "";
    const status = head.split(" ", 2)[1] ?? "";
    this.#settle(status.startsWith("2") ? undefined : new Error(`HTTP ${status}`));
  }
}
