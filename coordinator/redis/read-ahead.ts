// Keeps backpressure from deadlocking a pipeline.
//
// The port stops reading from a client that does not read its replies. But redis-py, phpredis and
// Jedis send a whole pipeline before they read, so each side would wait for the other. If nothing
// moves on such a connection, the port reads on, and buffers the requests without running them.
// At the limit of that buffer, only closing the connection can end the deadlock.
import type { Socket } from "node:net";

export interface ReadAheadOptions {
  /** A client that reads concurrently is slowed down instead, and needs no buffer. */
  readonly afterMs: number;
  readonly bytesMax: number;
  /** How long nothing may move once the buffer is full. */
  readonly stuckMs: number;
}

export const READ_AHEAD: ReadAheadOptions = { afterMs: 100, bytesMax: 64 * 1024 * 1024, stuckMs: 30_000 };

interface Reader {
  pause(): void;
  resume(): void;
  stuck(): void;
}

export class ReadAhead {
  readonly #socket: Socket;
  readonly #reader: Reader;
  readonly #options: ReadAheadOptions;
  #state: "off" | "watching" | "reading" | "full" = "off";

  /** Uses the socket's timeout, which counts a write that advances as activity. */
  constructor(socket: Socket, reader: Reader, options = READ_AHEAD) {
    this.#socket = socket;
    this.#reader = reader;
    this.#options = options;
    socket.on("timeout", () => this.#nothingMoved());
  }

  /** The connection is paused because of unread replies. @param bytes The size of its input. */
  blocked(bytes: number): void {
    const { afterMs, bytesMax, stuckMs } = this.#options;
    if (this.#state === "full") return;
    if (bytes >= bytesMax) this.#enter("full", stuckMs);
    else if (this.#state === "off") this.#enter("watching", afterMs);
  }

  unblocked(): void {
    if (this.#state !== "off") this.#enter("off");
  }

  #nothingMoved(): void {
    if (this.#state === "watching") this.#enter("reading");
    else if (this.#state === "full") this.#reader.stuck();
  }

  #enter(state: "off" | "watching" | "reading" | "full", timeoutMs = 0): void {
    if (this.#state === "reading") this.#reader.pause();
    this.#state = state;
    this.#socket.setTimeout(timeoutMs);
    if (state === "reading") this.#reader.resume();
  }
}
