// The signals that stop one of our programs. Not for code that runs in an application's process.

import { readSync } from "node:fs";
import { constants } from "node:os";
import { basename } from "node:path";
import { isatty } from "node:tty";
import { monotonicMs } from "./clock.ts";
import { fstatSync } from "./stat-calls.ts";

/**
 * Signals within this time of the first are its copies. Ctrl-C reaches the whole process group, and
 * parents such as npm and `timeout` then pass it on once more.
 */
const COPIES_MS = 1_000;

type Handler = (signal: NodeJS.Signals) => void;

/**
 * Makes `nohup` work. It only sets SIGHUP to be ignored, and Node.js undoes that when it starts.
 */
export function heedNohup(): void {
  if (isUnderNohup()) process.on("SIGHUP", () => {});
}

/**
 * Calls `stop` at the first signal that asks the process to stop, and `again` at later ones.
 * @param again By default, a signal that is repeated ends the process.
 */
export function onStopSignal(stop: Handler, again?: Handler): void {
  let firstAtMs: number | undefined;
  const seen = new Set<NodeJS.Signals>();
  const received: Handler = (signal) => {
    if (firstAtMs === undefined) {
      firstAtMs = monotonicMs();
      stop(signal);
    } else if (monotonicMs() - firstAtMs > COPIES_MS) {
      if (again) again(signal);
      else if (seen.has(signal)) dieOf(signal);
    }
    seen.add(signal);
  };
  process.on("SIGTERM", received).on("SIGINT", received);
  if (!isUnderNohup()) process.on("SIGHUP", received);
}

function dieOf(signal: NodeJS.Signals): void {
  process.removeAllListeners(signal).kill(process.pid, signal);
  if (process.pid === 1) process.exit(128 + constants.signals[signal]); // the kernel has dropped it
}

/**
 * Shells put the path of the command into `_`, and GNU's `nohup` replaces a terminal by an input
 * that cannot be read. Output into a pipe does not count: it leads to a program that a hang-up
 * ends, and that may be waiting for this one.
 */
function isUnderNohup(): boolean {
  if (process.platform === "win32" || ![1, 2].every(isStored)) return false;
  return basename(process.env["_"] ?? "") === "nohup" || isUnreadableDevice(0);
}

function isUnreadableDevice(file: number): boolean {
  if (isatty(file) || !fstatSync(file).isCharacterDevice()) return false;
  try {
    readSync(file, Buffer.alloc(1));
    return false;
  } catch {
    return true;
  }
}

/** True for a regular file, and for a device such as /dev/null. */
function isStored(file: number): boolean {
  const stats = fstatSync(file);
  return stats.isFile() || (stats.isCharacterDevice() && !isatty(file));
}
