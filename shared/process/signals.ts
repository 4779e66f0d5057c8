// The signals that stop one of our programs. Not for code that runs in an application's process.

import { fstatSync } from "node:fs";
import { isatty } from "node:tty";
import { monotonicMs } from "./clock.ts";

/**
 * Signals within this time of the first are its copies. Ctrl-C reaches the whole process group, and
 * parents such as npm and `timeout` then pass it on once more.
 */
const COPIES_MS = 1_000;

type Handler = (signal: NodeJS.Signals) => void;

/** Makes `nohup` work. It only sets SIGHUP to be ignored, and Node.js undoes that when it starts. */
export function heedNohup(): void {
  if (isDetached()) process.on("SIGHUP", () => {});
}

/** Calls `stop` at the first signal that asks the process to stop, and `again` at later ones. */
export function onStopSignal(stop: Handler, again: Handler = dieOf): void {
  let firstAtMs: number | undefined;
  const received: Handler = (signal) => {
    if (firstAtMs === undefined) {
      firstAtMs = monotonicMs();
      stop(signal);
    } else if (monotonicMs() - firstAtMs > COPIES_MS) again(signal);
  };
  process.on("SIGTERM", received).on("SIGINT", received);
  if (!isDetached()) process.on("SIGHUP", received);
}

function dieOf(signal: NodeJS.Signals): void {
  process.removeAllListeners(signal).kill(process.pid, signal);
}

/**
 * Whether the process has no terminal, and its output goes to files, as under `nohup`. A pipe leads
 * to a program that a hang-up ends, and that may be waiting for this one.
 */
function isDetached(): boolean {
  if (process.platform === "win32") return false; // it has no `nohup`
  return ![0, 1, 2].some((file) => isatty(file)) && [1, 2].every(isStored);
}

/** True for a regular file, and for a device such as /dev/null. */
function isStored(file: number): boolean {
  const stats = fstatSync(file);
  return stats.isFile() || stats.isCharacterDevice();
}
