// Clients that use more than their share: they never read their answers, never finish a line, or
// request many large values at once. They reconnect when their connection is closed.
import { connect, type Socket } from "node:net";
import { parseAddress } from "../../../shared/model/address.ts";
import { DEADLINE_MS_MAX } from "../../../shared/limits.ts";

/** The process to attack. */
export interface Place {
  /** `host:port` */
  readonly address: string;
  /** `get` at a coordinator, `read` at a storage node. */
  readonly op: "get" | "read";
}

/** More connections at once would not fit into the backlog of the listening socket. */
const CONNECTS_AT_ONCE = 250;
const BACK_AFTER_MS = 1_000;
const NEWLINE = 10;

export class GreedyClients {
  readonly #sockets = new Set<Socket>();
  #closed = false;

  /** The number of open connections. */
  get open(): number {
    return [...this.#sockets].filter(({ readyState }) => readyState === "open").length;
  }

  /** Each connection requests the value `gets` times, and never reads an answer. */
  async neverRead({ address, op }: Place, key: string, connections = 20, gets = 240): Promise<void> {
    const lines = requests(op, [key], gets);
    await this.#dial(address, connections, (socket) => void socket.write(lines));
  }

  /** Each connection sends only the beginning of a long put. */
  async neverEndLine({ address }: Place, connections: number, lineBytes = 60_000): Promise<void> {
    const beginning = Buffer.from(`{"id":1,"op":"put","key":"k","value":"`.padEnd(lineBytes, "v"));
    await this.#dial(address, connections, (socket) => void socket.write(beginning));
  }

  /** Each connection reads its answers, and always has at least `gets` requests in flight. */
  async askForMuch({ address, op }: Place, keys: readonly string[], connections = 4, gets = 120): Promise<void> {
    const lines = requests(op, keys, gets);
    await this.#dial(address, connections, (socket) => {
      let answers = 0;
      socket.write(lines + lines);
      socket.on("data", (chunk) => {
        for (let at = chunk.indexOf(NEWLINE); at >= 0; at = chunk.indexOf(NEWLINE, at + 1))
          if (++answers % gets === 0) socket.write(lines);
      });
    });
  }

  close(): void {
    this.#closed = true;
    for (const socket of this.#sockets) socket.destroy();
  }

  async #dial(address: string, connections: number, begin: (socket: Socket) => void): Promise<void> {
    for (let left = connections; left > 0 && !this.#closed; left -= CONNECTS_AT_ONCE) {
      const count = Math.min(left, CONNECTS_AT_ONCE);
      await Promise.all(Array.from({ length: count }, () => this.#connect(address, begin)));
    }
  }

  /** Waits until the connection is open or was refused. */
  #connect(address: string, begin: (socket: Socket) => void): Promise<void> {
    if (this.#closed) return Promise.resolve();
    return new Promise((settled) => {
      const socket = connect(parseAddress(address), () => {
        begin(socket);
        settled();
      });
      this.#sockets.add(socket);
      socket.on("error", () => {}); // "close" follows
      socket.on("close", () => {
        this.#sockets.delete(socket);
        settled();
        setTimeout(() => void this.#connect(address, begin), BACK_AFTER_MS).unref();
      });
    });
  }
}

/**
 * Requests to a coordinator have the longest timeout, because after a timeout they need no memory.
 */
function requests(op: Place["op"], keys: readonly string[], count: number): string {
  const patient = op === "get" && { timeoutMs: DEADLINE_MS_MAX };
  const lines = Array.from({ length: count }, (_, id) =>
    JSON.stringify({ id, op, key: keys[id % keys.length], ...patient }),
  );
  return `${lines.join("\n")}\n`;
}
