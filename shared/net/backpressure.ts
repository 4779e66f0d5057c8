// Backpressure: bounds the memory that clients make a server use, and shares it fairly.
//
// A large request (more than 64 KiB) must be admitted before the rest of it is read. Without
// capacity, its connection is paused, and TCP flow control slows the client down. Paused
// connections resume in FIFO order. Small requests never wait.
//
// Clients can also stall halfway through a request, or not read their answers. Each case has a
// budget for all clients together. Beyond it, the connection that has stalled longest is closed.

import { monotonicMs } from "../process/clock.ts";
import { clearInterval, setInterval } from "../process/timers.ts";

/** A client that can be slowed down: a TCP connection or an HTTP upload. */
export interface PausableConnection {
  /** Its address, as `host:port`. */
  readonly peer: string;
  pause(): void;
  resume(): void;
  destroy(reason: string): void;
}

export interface BackpressureOptions {
  /** Memory for large requests, from their first byte until they are answered. */
  readonly bytesMax: number;
  /** The largest possible request. */
  readonly requestBytesMax: number;
  /** Returns the size of the complete requests that are not answered yet. */
  readonly inUse: () => number;
  /** Logs that a connection was paused or closed. */
  readonly report: (connection: PausableConnection, what: string) => void;
}

export const LARGE_REQUEST_BYTES = 64 * 1024;
/** Smaller partial requests are not counted. */
const COUNTED_BYTES_MIN = 4 * 1024;
const UNFINISHED_BYTES_MAX = 96 * 1024 * 1024;
const UNREAD_BYTES_MAX = 96 * 1024 * 1024;
/** While others wait, a large request must arrive within this time. */
const REQUEST_MS_MAX = 10_000;
const CHECK_INTERVAL_MS = 1_000;

export class Backpressure {
  /** Connections that were closed because of a limit. */
  dropped = 0;
  readonly #options: BackpressureOptions;
  /** Connections that are sending a large request, and since when. */
  readonly #reading = new Map<PausableConnection, number>();
  /** Paused connections, in FIFO order. */
  readonly #waiting = new Set<PausableConnection>();
  readonly #unfinished = new MemoryByConnection(UNFINISHED_BYTES_MAX);
  readonly #unread = new MemoryByConnection(UNREAD_BYTES_MAX);
  #timer: NodeJS.Timeout | undefined;

  constructor(options: BackpressureOptions) {
    this.#options = options;
  }

  isWaiting(connection: PausableConnection): boolean {
    return this.#waiting.has(connection);
  }

  /**
   * Part of a request has arrived.
   * @param bytes Size of the incomplete request so far.
   * @param isSame Whether the same request was already incomplete the last time.
   */
  received(connection: PausableConnection, bytes: number, isSame: boolean): void {
    if (isSame && this.#reading.has(connection)) return;
    if (this.#reading.delete(connection)) this.resumeWaiting();
    if (bytes < COUNTED_BYTES_MIN) return this.#unfinished.delete(connection);
    if (bytes >= LARGE_REQUEST_BYTES && this.#waiting.size === 0 && this.#hasCapacity()) return this.#admit(connection);
    this.#unfinished.progressed(connection, bytes);
    if (bytes >= LARGE_REQUEST_BYTES) this.#wait(connection);
    if (!this.#unfinished.isOver) return;
    // A paused connection cannot make progress.
    const stale = this.#unfinished.first((other) => !this.#waiting.has(other)) ?? connection;
    this.#close(stale, "too much memory is used by incomplete requests, and this one made no progress");
  }

  /**
   * The client has answers to read.
   * @param progressed Whether it has read some since the last call.
   */
  unread(connection: PausableConnection, bytes: number, progressed: boolean): void {
    if (bytes === 0) return this.#unread.delete(connection);
    if (progressed) this.#unread.progressed(connection, bytes);
    else this.#unread.set(connection, bytes);
    if (this.#unread.isOver) this.#close(this.#unread.first() ?? connection, "it does not read its answers");
  }

  closed(connection: PausableConnection): void {
    this.#unfinished.delete(connection);
    this.#unread.delete(connection);
    this.#waiting.delete(connection);
    if (this.#reading.delete(connection)) this.resumeWaiting();
  }

  /** Resumes paused connections while there is capacity. Called after every turn. */
  resumeWaiting(): void {
    for (const connection of this.#waiting) {
      if (!this.#hasCapacity()) return;
      this.#waiting.delete(connection);
      this.#admit(connection);
      connection.resume();
    }
  }

  #hasCapacity(): boolean {
    const { bytesMax, requestBytesMax, inUse } = this.#options;
    const used = inUse();
    if (this.#reading.size === 0 && used === 0) return true;
    return used + (this.#reading.size + 1) * requestBytesMax <= bytesMax;
  }

  #admit(connection: PausableConnection): void {
    this.#unfinished.delete(connection);
    this.#reading.set(connection, monotonicMs());
  }

  #wait(connection: PausableConnection): void {
    if (this.#waiting.has(connection)) return;
    // Logs once per period of backpressure, or a busy leader would log every millisecond.
    if (this.#timer === undefined) this.#options.report(connection, "must wait before it can send a large request");
    this.#waiting.add(connection);
    connection.pause();
    this.#timer ??= setInterval(() => this.#checkTimeouts(), CHECK_INTERVAL_MS).unref();
  }

  #checkTimeouts(): void {
    if (this.#waiting.size === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
      return;
    }
    const now = monotonicMs();
    for (const [connection, since] of this.#reading) {
      if (now - since <= REQUEST_MS_MAX) break; // the others began even later
      this.#close(connection, `its request took more than ${REQUEST_MS_MAX / 1000} s while others waited`);
    }
    this.resumeWaiting();
  }

  #close(connection: PausableConnection, why: string): void {
    this.dropped++;
    this.#options.report(connection, `was closed: ${why}`);
    connection.destroy(why);
    this.closed(connection);
  }
}

/** Memory per connection, ordered by last progress: the longest stalled comes first. */
class MemoryByConnection {
  readonly #bytes = new Map<PausableConnection, number>();
  readonly #bytesMax: number;
  #total = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get isOver(): boolean {
    return this.#total > this.#bytesMax;
  }

  /** Changes the size. The connection keeps its position. */
  set(connection: PausableConnection, bytes: number): void {
    this.#total += bytes - (this.#bytes.get(connection) ?? 0);
    this.#bytes.set(connection, bytes);
  }

  /** Changes the size, and moves the connection to the end. */
  progressed(connection: PausableConnection, bytes: number): void {
    this.delete(connection);
    this.set(connection, bytes);
  }

  delete(connection: PausableConnection): void {
    this.#total -= this.#bytes.get(connection) ?? 0;
    this.#bytes.delete(connection);
  }

  first(mayClose: (connection: PausableConnection) => boolean = () => true): PausableConnection | undefined {
    return [...this.#bytes.keys()].find(mayClose);
  }
}
