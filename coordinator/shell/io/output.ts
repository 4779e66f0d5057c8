// Helpers for output streams: terminal width, colours, and flushing before the process exits. A
// pipe only buffers 64 KiB, and the rest would be lost.

import type { Writable } from "node:stream";
import { asTyped } from "../../../shared/process/command-line.ts";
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

/** Resolves when everything was written, or writing has failed. */
export async function flushed(stream: Writable): Promise<void> {
  await new Promise<void>((resolve) => void stream.write("", () => resolve()));
}
