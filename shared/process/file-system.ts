// File operations that differ on Windows:
//
// - A directory cannot be synced, because a sync needs a handle that may write. NTFS journals its
//   entries itself.
// - A file cannot be replaced while any process has it open, and some also forbid renaming or
//   deleting it. Virus scanners and file watchers open each new file for a moment, so we retry.
// - LMDB reports the error numbers of Windows, not those of POSIX.

import { closeSync, fsyncSync, openSync, renameSync } from "node:fs";
import { open, rename, rm } from "node:fs/promises";
import { constants } from "node:os";
import { sleep } from "./timers.ts";
import { IS_WINDOWS } from "./windows.ts";

const IN_USE = IS_WINDOWS ? ["EPERM", "EBUSY"] : [];
const RETRY_MS = 20;
const ATTEMPTS_MAX = 100;

const ERROR_HANDLE_DISK_FULL = 39;
const ERROR_DISK_FULL = 112;
/** The `code` of an error if the disk or the user's quota is full, from Node.js and from LMDB. */
export const NO_SPACE_CODES: readonly unknown[] = [
  "ENOSPC",
  "EDQUOT",
  ...(IS_WINDOWS ? [ERROR_HANDLE_DISK_FULL, ERROR_DISK_FULL] : [constants.errno.ENOSPC, constants.errno.EDQUOT]),
];

/** Makes renames and new files in a directory durable. */
export async function syncDirectory(directory: string): Promise<void> {
  if (IS_WINDOWS) return;
  const handle = await open(directory, "r");
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

export function syncDirectoryBlocking(directory: string): void {
  if (IS_WINDOWS) return;
  const descriptor = openSync(directory, "r");
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

/** Atomic, also if it replaces a file. */
export function renameFile(from: string, to: string): Promise<void> {
  return retryWhileInUse(() => rename(from, to));
}

export function renameFileBlocking(from: string, to: string): void {
  for (let attempt = 1; ; attempt++) {
    try {
      return renameSync(from, to);
    } catch (error) {
      if (!mayRetry(error, attempt)) throw error;
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_MS);
  }
}

/** Does nothing if there is no such file. */
export function removeFile(file: string): Promise<void> {
  return retryWhileInUse(() => rm(file, { force: true }));
}

/** With all that is in it. */
export function removeDirectory(directory: string): Promise<void> {
  return retryWhileInUse(() => rm(directory, { recursive: true, force: true }));
}

async function retryWhileInUse(change: () => Promise<void>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await change();
    } catch (error) {
      if (!mayRetry(error, attempt)) throw error;
    }
    await sleep(RETRY_MS);
  }
}

function mayRetry(error: unknown, attempt: number): boolean {
  return attempt < ATTEMPTS_MAX && IN_USE.includes((error as NodeJS.ErrnoException).code ?? "");
}
