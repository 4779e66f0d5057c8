// Backpressure: bounds the memory that clients make a server use, and shares it fairly.
//
// A large request (more than 64 KiB) must be admitted before the rest of it is read. Without
// capacity, its connection is paused, and TCP flow control slows the client down. Paused
// connections resume in FIFO order. Small requests never wait.
//
// Parsed requests take many times the memory of their text, and Node.js reads from all connections
// in each event loop iteration. So parsing gets a slice of the iteration, and later input waits.
//
// Clients can also stall halfway through a request, or not read their answers. That memory counts
// against the server's budget (memory-budget.ts).

import { monotonicMs } from "../process/clock.ts";
import { TimeSlice } from "../process/time-slice.ts";
import { clearInterval, setInterval } from "../process/timers.ts";
import { MemoryBudget } from "./memory-budget.ts";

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
  /** What a large request counts as while it arrives, unless it is known to be larger. */
  readonly requestBytesMax: number;
  /** Returns the size of the complete requests that are not answered yet. */
  readonly inUse: () => number;
  /** Logs that a client was paused or evicted. */
  readonly report: (client: { readonly peer: string }, what: string) => void;
}

export const LARGE_REQUEST_BYTES = 64 * 1024;
/** While others wait, a large request must arrive within this time. */
const REQUEST_MS_MAX = 10_000;
const CHECK_INTERVAL_MS = 1_000;

export class Backpressure {
  readonly memory: MemoryBudget;
  readonly parsing = new TimeSlice();
  readonly #options: BackpressureOptions;
  /** Connections that are sending a large request. */
  readonly #reading = new Map<PausableConnection, { readonly sinceMs: number; bytes: number }>();
  /** Paused connections in FIFO order, with the known size of their requests. */
  readonly #waiting = new Map<PausableConnection, number>();
  #timedOut = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(options: BackpressureOptions) {
    this.#options = options;
    this.memory = new MemoryBudget((holder, reason) => options.report(holder, `was evicted: ${reason}`));
  }

  /** Clients that were closed or evicted because of a limit. */
  get dropped(): number {
    return this.#timedOut + this.memory.evicted;
  }

  isWaiting(connection: PausableConnection): boolean {
    return this.#waiting.has(connection);
  }

  /**
   * Part of a request has arrived.
   * @param bytes Size of the incomplete request, as far as it is known.
   * @param isSame Whether the same request was already incomplete the last time.
   */
  received(connection: PausableConnection, bytes: number, isSame: boolean): void {
    const reading = this.#reading.get(connection);
    if (isSame && reading) {
      reading.bytes = bytes;
      return;
    }
    if (this.#reading.delete(connection)) this.resumeWaiting();
    if (bytes < LARGE_REQUEST_BYTES) return;
    if (this.#waiting.size === 0 && this.#hasCapacity()) this.#admit(connection, bytes);
    else this.#wait(connection, bytes);
  }

  closed(connection: PausableConnection): void {
    this.#waiting.delete(connection);
    if (this.#reading.delete(connection)) this.resumeWaiting();
  }

  /**
   * Resumes paused connections while there is capacity. Called after every event loop iteration.
   */
  resumeWaiting(): void {
    for (const [connection, bytes] of this.#waiting) {
      if (!this.#hasCapacity()) return;
      this.#waiting.delete(connection);
      this.#admit(connection, bytes);
      connection.resume();
    }
  }

  #hasCapacity(): boolean {
    const { bytesMax, requestBytesMax, inUse } = this.#options;
    let used = inUse();
    if (this.#reading.size === 0 && used === 0) return true;
    for (const { bytes } of this.#reading.values()) used += Math.max(bytes, requestBytesMax);
    return used + requestBytesMax <= bytesMax;
  }

  #admit(connection: PausableConnection, bytes: number): void {
    this.#reading.set(connection, { sinceMs: monotonicMs(), bytes });
  }

  #wait(connection: PausableConnection, bytes: number): void {
    if (this.#waiting.has(connection)) return;
    // Logs once per period of backpressure, or a busy leader would log every millisecond.
    if (this.#timer === undefined) this.#options.report(connection, "must wait before it can send a large request");
    this.#waiting.set(connection, bytes);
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
    for (const [connection, { sinceMs }] of this.#reading) {
      if (now - sinceMs <= REQUEST_MS_MAX) break; // the others began even later
      this.#close(connection, `its request took more than ${REQUEST_MS_MAX / 1000} s while others waited`);
    }
    this.resumeWaiting();
  }

  #close(connection: PausableConnection, why: string): void {
    this.#timedOut++;
    this.#options.report(connection, `was closed: ${why}`);
    connection.destroy(why);
    this.closed(connection);
  }
}
