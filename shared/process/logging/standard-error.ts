// Writes to standard error without blocking, whether that is a pipe, a socket or a terminal.
//
// Node.js makes a pipe or a socket non-blocking, but not a terminal. And all processes that have
// inherited a pipe share its mode, which Node.js resets when one of them exits. So where Linux
// allows it, this process opens the pipe or the terminal again, with a mode of its own.

import { constants, openSync, writeSync } from "node:fs";
import { fstatSync } from "../stat-calls.ts";

let handle: number | undefined;

/** @returns the number of bytes that were taken @throws an error of the system, such as EAGAIN */
export function writeToStandardError(bytes: Uint8Array): number {
  return writeSync((handle ??= openOwn()), bytes);
}

function openOwn(): number {
  const { fd, isTTY } = process.stderr;
  try {
    if (!isTTY && !fstatSync(fd).isFIFO()) return fd;
    return openSync(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  } catch {
    return fd; // another system, or the pipe of another user
  }
}
