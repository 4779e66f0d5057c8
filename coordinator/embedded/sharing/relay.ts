// Carries one connection between a guest's socket and the store's inside network, with
// backpressure in both directions.

import type { Socket } from "node:net";
import type { Transport } from "../../../shared/net/sockets.ts";

/** Input that the store has not read. Beyond it, the socket is paused. */
const UNREAD_BYTES_MAX = 256 * 1024;

export class Relay {
  readonly #socket: Socket;
  readonly #inside: Transport;
  #isHeld = false;
  #flushedBytes = 0;
  #stalledChecks = 0;

  constructor(socket: Socket, inside: Transport) {
    this.#socket = socket;
    this.#inside = inside;
    socket.on("data", (chunk: Buffer) => {
      inside.write(chunk);
      this.#adjustInput();
    });
    socket.on("drain", () => inside.resume());
    socket.on("close", () => inside.destroy());
    inside.on("data", (chunk) => socket.write(chunk) || inside.pause());
    inside.on("drain", () => this.#adjustInput());
    inside.on("end", () => inside.destroySoon());
    inside.on("close", () => socket.destroySoon());
  }

  /** While it is held, no request reaches the store. Answers still leave. */
  hold(isHeld: boolean): void {
    this.#isHeld = isHeld;
    this.#adjustInput();
  }

  /** For how many calls in a row the guest has left output unread. */
  checkStall(): number {
    const { bytesWritten, writableLength } = this.#socket;
    const flushedBytes = bytesWritten - writableLength;
    this.#stalledChecks = writableLength > 0 && flushedBytes === this.#flushedBytes ? this.#stalledChecks + 1 : 0;
    this.#flushedBytes = flushedBytes;
    return this.#stalledChecks;
  }

  #adjustInput(): void {
    if (this.#isHeld || this.#inside.writableLength > UNREAD_BYTES_MAX) this.#socket.pause();
    else if (this.#socket.isPaused()) this.#socket.resume();
  }
}
