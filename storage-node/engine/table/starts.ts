// Counts the starts whose process has not ended by itself, to detect a crash loop. LMDB ends the
// process if it follows a damaged page, and a start cannot tell that from a kill.
//
// The count is the length of the file `starts`. So it takes no block of a full disk, and has no
// content to damage. All changes are best effort, and none needs a sync: a power cut is no crash.

import { closeSync, constants, ftruncateSync, openSync, unlinkSync } from "node:fs";
import { resolve } from "node:path";
import { createForOwner } from "../../../shared/process/ownership.ts";
import { statSync } from "../../../shared/process/stat-calls.ts";

const STARTS_FILE = "starts";
/** One kill is no sign of damage. */
const CRASHES_MIN = 2;

/** All engines share one listener, because Node.js warns about more than ten. */
const running = new Set<StartRecord>();

function exiting(): void {
  for (const record of running) record.end();
}

function crashesIn(directory: string): number {
  try {
    return Math.min(CRASHES_MIN, statSync(resolve(directory, STARTS_FILE), { throwIfNoEntry: false })?.size ?? 0);
  } catch {
    return 0;
  }
}

/** Call it before this start is recorded. @param directory That of the table. */
export function isCrashLoop(directory: string): boolean {
  return crashesIn(directory) >= CRASHES_MIN;
}

export class StartRecord {
  readonly #path: string;
  readonly #ending: () => void;
  #crashes: number;

  /** Records a start in the table's directory. @param ending Also called at an exit without `close`. */
  constructor(directory: string, ending: () => void) {
    this.#ending = ending;
    this.#path = resolve(directory, STARTS_FILE);
    this.#crashes = crashesIn(directory);
    this.#write(this.#crashes + 1);
    if (running.size === 0) process.on("exit", exiting);
    running.add(this);
  }

  /** The whole table has been checked since the earlier starts. */
  forgetCrashes(): void {
    if (this.#crashes > 0 && running.has(this)) this.#write(1);
    this.#crashes = 0;
  }

  /** Takes back only this start: a short run between two crashes says nothing about their cause. */
  end(): void {
    if (!running.has(this)) return;
    this.#ending();
    this.#write(this.#crashes);
    this.abandon();
  }

  /** Leaves the file as it is, because the disk may hang, or the directory may be another node's. */
  abandon(): void {
    running.delete(this);
    if (running.size === 0) process.off("exit", exiting);
  }

  #write(count: number): void {
    try {
      if (count === 0) return unlinkSync(this.#path);
      createForOwner(this.#path);
      const descriptor = openSync(this.#path, constants.O_WRONLY | constants.O_CREAT, 0o600);
      try {
        ftruncateSync(descriptor, count);
      } finally {
        closeSync(descriptor);
      }
    } catch {
      // The engine works without it.
    }
  }
}
