// Holds the log lines that their destination does not take now, such as a pipe whose reader has
// stalled, or a file on a full disk.
//
// A line is written synchronously if that is possible, because those before a crash matter most.
// When the backlog is full, all further lines are dropped until it has drained. So there is one
// gap, and the line that reports it stands in its place.

import { LOG_BACKLOG_BYTES_MAX } from "../../limits.ts";
import { monotonicMs } from "../clock.ts";
import { clearInterval, setInterval } from "../timers.ts";

const RETRY_MS = 100;
/** How long the exit of the process waits for a slow reader. */
export const EXIT_WAIT_MS_MAX = 1_000;
const EXIT_RETRY_MS = 10;

/** Must not block. @returns the number of bytes that it has taken @throws an error of the system */
export type Write = (bytes: Uint8Array) => number;

/** Unlike `Buffer.from`, it has no pool, of which a short line would retain a whole block. */
const ENCODER = new TextEncoder();

export class Backlog {
  readonly #write: Write;
  readonly #reportDropped: (lines: number) => void;
  readonly #lines: Uint8Array[] = [];
  #bytes = 0;
  #dropped = 0;
  /** Set while there are lines. */
  #retry: NodeJS.Timeout | undefined;

  /** @param reportDropped Called once the backlog has drained. It may write a line. */
  constructor(write: Write, reportDropped: (lines: number) => void) {
    this.#write = write;
    this.#reportDropped = reportDropped;
  }

  /** Never blocks, and never throws. */
  write(line: string): void {
    if (this.#lines.length > 0) this.#drain();
    const bytes = ENCODER.encode(line);
    const isFull = this.#dropped > 0 || this.#bytes + bytes.length > LOG_BACKLOG_BYTES_MAX;
    if (isFull && this.#lines.length > 0) return void this.#dropped++;
    this.#lines.push(bytes);
    this.#bytes += bytes.length;
    if (this.#lines.length > 1 || this.#drain() === "done") return;
    this.#retry = setInterval(() => this.#drain(), RETRY_MS).unref();
    process.on("exit", this.#drainAtExit);
  }

  #drain(): "done" | "blocked" | "failed" {
    try {
      for (let first = this.#lines[0]; first !== undefined; first = this.#lines[0]) {
        const taken = this.#write(first);
        if (taken === 0) return "blocked";
        this.#bytes -= taken;
        if (taken < first.length) this.#lines[0] = first.subarray(taken);
        else this.#lines.shift();
      }
    } catch (error) {
      return wouldBlock(error) ? "blocked" : "failed";
    }
    if (this.#retry !== undefined) this.#caughtUp();
    return this.#lines.length === 0 ? "done" : "blocked";
  }

  #caughtUp(): void {
    clearInterval(this.#retry);
    this.#retry = undefined;
    process.off("exit", this.#drainAtExit);
    const dropped = this.#dropped;
    this.#dropped = 0;
    if (dropped > 0) this.#reportDropped(dropped);
  }

  /** No timer runs any more, so this blocks. */
  readonly #drainAtExit = (): void => {
    const endsAt = monotonicMs() + EXIT_WAIT_MS_MAX;
    const never = new Int32Array(new SharedArrayBuffer(4));
    while (this.#drain() === "blocked" && monotonicMs() < endsAt) Atomics.wait(never, 0, 0, EXIT_RETRY_MS);
  };
}

export function wouldBlock(error: unknown): boolean {
  return (error as NodeJS.ErrnoException).code === "EAGAIN";
}
