// The life cycle of one Redis connection. The port and the client each end their own side.
//
// A client may close its socket without reading the replies. Redis has run its requests by then, so
// the connection outlives its socket for those that have arrived, unless they have waited too long.
import type { Socket } from "node:net";

/** How long a client may take to read the last reply and close the connection. */
const LINGER_MS_MAX = 1_000;
/** A client that has sent QUIT, or closed its side as `nc` does, may have many replies to read. */
const LEAVING_MS_MAX = 30_000;

/**
 * `ending`: accepts no more requests, and closes after the last reply. `ended`: writes no more, and
 * waits for the socket to close. `released`: the port has dropped the connection.
 */
type PortState = "open" | "ending" | "ended" | "released";
/** `halfClosed`: sends no more, and may still read. `gone`: the socket has closed. */
type ClientState = "connected" | "halfClosed" | "gone";

export class LifeCycle {
  readonly #socket: Socket;
  readonly #released: () => void;
  #port: PortState = "open";
  #client: ClientState = "connected";
  #timer: NodeJS.Timeout | undefined;

  constructor(socket: Socket, released: () => void) {
    this.#socket = socket;
    this.#released = released;
  }

  get port(): PortState {
    return this.#port;
  }

  get client(): ClientState {
    return this.#client;
  }

  get hasEnded(): boolean {
    return this.#port === "ended" || this.#port === "released";
  }

  clientLeft(how: "halfClosed" | "gone"): void {
    if (this.#client !== "gone") this.#client = how;
  }

  end(): void {
    if (this.#port === "open") this.#port = "ending";
  }

  /**
   * Keeps reading and ignores the input. Closing a socket with unread input would reset it, and the
   * client would lose the last replies.
   */
  close(hasQuit: boolean): void {
    if (this.#client === "gone") return this.release();
    this.#port = "ended";
    const isLeaving = this.#client === "halfClosed" || (hasQuit && this.#socket.writableLength > 0);
    this.#timer = setTimeout(() => this.destroy(), isLeaving ? LEAVING_MS_MAX : LINGER_MS_MAX);
    this.#socket.resume();
    this.#socket.end();
  }

  destroy(): void {
    if (this.#port === "released") return;
    this.#port = "ended";
    this.#socket.destroy();
    if (this.#client === "gone") this.release();
  }

  release(): void {
    this.#port = "released";
    clearTimeout(this.#timer);
    this.#released();
  }
}
