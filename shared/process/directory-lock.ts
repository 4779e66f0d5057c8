// An exclusive lock on a directory, so that only one process uses it. It works within one kernel
// and one mount; data-lock.ts also covers the others.
//
// The lock is a listening Unix socket in the directory, so it ends with the process. Unlike a pid
// file, it is safe from pid reuse, and it works between containers that share the directory.
//
// A killed process leaves the file behind, and replacing it is not atomic. So that step needs
// mutual exclusion: each process listens on a claim of its own first, and continues only if no
// other claim is alive. Of two that overlap, the later one sees the earlier one. A claim lasts only
// until the lock is taken.
//
// A dead or missing socket does not always prove that the directory is free, so the winner also
// needs the kernel's lock (kernel-lock.ts). macOS refuses connections to a suspended process once
// its backlog is full, and a user may delete the file. Windows has no such sockets, and uses only
// the kernel's lock.

import { randomBytes, randomInt } from "node:crypto";
import { constants, readdirSync } from "node:fs";
import { join } from "node:path";
import { kernelHolder, lockInKernel, WINDOWS_FILE } from "./kernel-lock.ts";
import { rmSync } from "./stat-calls.ts";
import { sleep } from "./timers.ts";
import { announceAt, closeAll, type Held, inodeOf, listenerAt } from "./unix-sockets.ts";
import { isAllowed } from "./user.ts";
import { IS_WINDOWS } from "./windows.ts";

const SOCKET_FILE = "lock.sock";
export const LOCK_FILE = IS_WINDOWS ? WINDOWS_FILE : SOCKET_FILE;

const CLAIM = /^lock-[\da-f]{12}\.sock$/;
/** With a random backoff that grows by this step, the attempts take about two seconds. */
const BACKOFF_STEP_MS = 5;
const ATTEMPTS_MAX = 40;

export class DirectoryInUseError extends Error {
  /** The holder's pid. Empty if it did not answer. */
  readonly pid: string;

  constructor(directory: string, pid: string) {
    const who = pid === "" ? directory : `${directory} (pid ${pid})`;
    super(`another process uses the data directory ${who}: stop it first, or give this node a directory of its own`);
    this.pid = pid;
  }
}

export interface DirectoryLock {
  /** Idempotent. The directory is free as soon as this is called. */
  release(): Promise<void>;
}

/** Whether a name in a directory belongs to its lock, and so is no data. */
export function isLockFile(name: string): boolean {
  return name === SOCKET_FILE || name === WINDOWS_FILE || CLAIM.test(name);
}

/** The pid of the process that has locked a directory, or empty. Undefined if there is none. */
export async function lockHolder(directory: string): Promise<string | undefined> {
  const pid = IS_WINDOWS ? undefined : await listenerAt(join(directory, LOCK_FILE));
  return pid ?? (await kernelHolder(directory));
}

/** Whether a live process certainly has locked a directory. Does not wait for it to answer. */
export async function isLockedNow(directory: string): Promise<boolean> {
  const file = join(directory, LOCK_FILE);
  // A socket of another user looks alive even after a kill.
  if (!IS_WINDOWS && isAllowed(file, constants.W_OK) && (await listenerAt(file, false)) !== undefined) return true;
  return (await kernelHolder(directory)) !== undefined;
}

/** @throws DirectoryInUseError if another process has locked it */
export async function lockDirectory(directory: string): Promise<DirectoryLock> {
  const held = [IS_WINDOWS ? await takeKernelLock(directory) : await takeWithClaim(directory)];
  return { release: async () => held.pop()?.close() };
}

async function takeWithClaim(directory: string): Promise<Held> {
  for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
    await checkNoListener(directory); // so that a process that waits changes no files
    const name = `lock-${randomBytes(6).toString("hex")}.sock`;
    const claim = await announceAt(join(directory, name));
    try {
      if (claim && (await isOnlyClaim(directory, name))) return await take(directory);
    } finally {
      claim?.close();
    }
    await sleep(randomInt(attempt * BACKOFF_STEP_MS));
  }
  throw new DirectoryInUseError(directory, ""); // by a suspended process that holds a claim
}

/**
 * If it is the only live claim, this also deletes the dead ones. A claim looks dead between `bind`
 * and `listen`, so it may be deleted by mistake. That happens only while another process holds a
 * claim. The owner either finds that other claim, or finds afterwards that its own is gone.
 */
async function isOnlyClaim(directory: string, own: string): Promise<boolean> {
  const names = readdirSync(directory).filter((name) => CLAIM.test(name) && name !== own);
  const others = names.map((name) => join(directory, name));
  for (const file of others) if ((await listenerAt(file, false)) !== undefined) return false;
  if (inodeOf(join(directory, own)) === undefined) return false;
  for (const file of others) rmSync(file, { force: true });
  return true;
}

/** Only for the process that holds the only live claim. */
async function take(directory: string): Promise<Held> {
  const file = join(directory, LOCK_FILE);
  const wasThere = inodeOf(file) !== undefined;
  await checkNoListener(directory);
  const inKernel = await takeKernelLock(directory);
  try {
    if (wasThere) rmSync(file, { force: true });
    const socket = await announceAt(file);
    if (!socket) throw new DirectoryInUseError(directory, "");
    return { close: () => closeAll(socket, inKernel) };
  } catch (error) {
    inKernel.close();
    throw error;
  }
}

async function checkNoListener(directory: string): Promise<void> {
  const pid = await listenerAt(join(directory, LOCK_FILE));
  if (pid !== undefined) throw new DirectoryInUseError(directory, pid);
}

async function takeKernelLock(directory: string): Promise<Held> {
  const held = await lockInKernel(directory);
  if (held) return held;
  throw new DirectoryInUseError(directory, (await kernelHolder(directory)) ?? "");
}
