// A named pipe for the standard error of a process. Its reader can stall, as a container's log
// driver does.
import { execFileSync } from "node:child_process";
import fs from "node:fs";

const READ_EVERY_MS = 100;
const PAGE_BYTES = 4_096;

export class LogPipe implements Disposable {
  /** A command that runs a program with this pipe as its standard error. */
  readonly wrapper: readonly string[];
  readonly #handle: number;
  readonly #timer = setInterval(() => this.#read(), READ_EVERY_MS).unref();
  readonly #chunks: Buffer[] = [];
  #isStalled = false;

  constructor(file: string) {
    execFileSync("mkfifo", [file]);
    // It is also a writer, so the pipe outlasts each process.
    this.#handle = fs.openSync(file, fs.constants.O_RDWR | fs.constants.O_NONBLOCK);
    this.wrapper = ["sh", "-c", 'exec "$@" 2>"$0"', file];
  }

  /** All that was read so far, without empty lines. */
  get text(): string {
    this.#read();
    return Buffer.concat(this.#chunks).toString().replaceAll(/^\n+/gm, "");
  }

  /** Stops reading, and fills the pipe with empty lines. */
  stall(): void {
    this.#read();
    this.#isStalled = true;
    for (const bytes of [PAGE_BYTES, 1]) untilItWouldBlock(() => fs.writeSync(this.#handle, "\n".repeat(bytes)));
  }

  resume(): void {
    this.#isStalled = false;
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
    fs.closeSync(this.#handle);
  }

  #read(): void {
    if (this.#isStalled) return;
    untilItWouldBlock(() => {
      const buffer = Buffer.allocUnsafe(PAGE_BYTES);
      this.#chunks.push(buffer.subarray(0, fs.readSync(this.#handle, buffer)));
    });
  }
}

function untilItWouldBlock(step: () => unknown): void {
  try {
    for (;;) step();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
  }
}
