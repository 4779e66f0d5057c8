// Helpers for output streams: terminal width, colours, and flushing before the process exits. A
// pipe only buffers 64 KiB, and the rest would be lost.

import { writeFileSync } from "node:fs";
import type { Writable } from "node:stream";
import { asTyped } from "../../../shared/process/command-line.ts";
import { fstatSync } from "../../../shared/process/stat-calls.ts";
import { breakLines } from "../text.ts";

const COLUMNS_DEFAULT = 80;

export function isTty(stream: Writable): boolean {
  return (stream as { readonly isTTY?: boolean }).isTTY === true;
}

export function hasColors(stream: Writable): boolean {
  return isTty(stream) && (process.env["NO_COLOR"] ?? "") === "";
}

export function columnsOf(stream: Writable): number {
  return (stream as { readonly columns?: number }).columns || COLUMNS_DEFAULT; // a terminal without a size says 0
}

/** Wraps lines for a terminal, and uses the program's name as it was installed. */
export function shownOn(stream: Writable, text: string): string {
  return asTyped(isTty(stream) ? breakLines(text, columnsOf(stream)) : text);
}

/**
 * If standard output is a file, Node.js ignores how much a write has stored. So a disk that fills
 * up during the last write would cut the output without an error.
 */
export function failOnShortWrites(stdout: typeof process.stdout): void {
  if (!isFile(stdout.fd)) return;
  stdout._write = (chunk: Buffer, _encoding, done) => {
    try {
      writeFileSync(stdout.fd, chunk); // repeats until all is stored
    } catch (error) {
      return done(error as Error);
    }
    done();
  };
}

function isFile(handle: number): boolean {
  try {
    return fstatSync(handle).isFile();
  } catch {
    return false; // under Wine, an inherited handle can be writable and have no status
  }
}

/** Resolves when everything was written, or writing has failed. */
export async function flushed(stream: Writable): Promise<void> {
  await new Promise<void>((resolve) => void stream.write("", () => resolve()));
}
