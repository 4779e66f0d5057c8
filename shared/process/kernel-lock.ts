// The lock on a directory that each kernel offers to Node.js. It ends with its process or thread.
//
//   Windows      a named pipe, and a file that is opened without sharing. Other machines
//                only see the file, but Bun and Deno drop its flag
//   macOS, BSD   `flock` on the directory, which `open` takes with O_EXLOCK
//   Linux        a socket in the abstract namespace. Other network namespaces do not see it
//
// Only on Windows is this the whole lock. Use directory-lock.ts.

import { closeSync, constants, openSync } from "node:fs";
import { join } from "node:path";
import { statSync } from "./stat-calls.ts";
import { sleep } from "./timers.ts";
import { announceOn, closeAll, type Held, listenerOn, pipeOf } from "./unix-sockets.ts";
import { IS_WINDOWS } from "./windows.ts";

/**
 * Since libuv 1.52, `fs.watch` fails with EBUSY on a file that is open without sharing, which ends
 * Vite and nodemon. Their watcher, chokidar, skips names that end in `~`.
 */
export const WINDOWS_FILE = "lock~";

/** Node.js passes both flags on, but has no constants for them. */
const UV_FS_O_EXLOCK = 0x1000_0000;
const O_EXLOCK = 0x20;
const BSD = ["darwin", "freebsd", "netbsd", "openbsd"];
/** What network drives answer to `flock` on a directory. */
const NO_FLOCK = ["ENOTSUP", "EINVAL", "EISDIR"];
/** `kernelHolder` and virus scanners open the file for a moment. */
const OPEN_ATTEMPTS_MAX = 5;
const OPEN_RETRY_MS = 20;
const NOTHING: Held = { close: () => {} };

/** Undefined if it is taken. */
export async function lockInKernel(directory: string): Promise<Held | undefined> {
  if (process.platform === "linux") return await announceOn(abstractPath(directory));
  if (!IS_WINDOWS) return await lockFile(directory);
  const pipe = await announceOn(pipeOf(join(directory, WINDOWS_FILE)));
  let file: Held | undefined;
  try {
    file = pipe && (await lockFile(directory));
  } finally {
    if (!file) pipe?.close();
  }
  return pipe && file && { close: () => closeAll(file, pipe) };
}

async function lockFile(directory: string): Promise<Held | undefined> {
  for (let attempt = 1; ; attempt++) {
    const held = openExclusively(directory);
    if (held || attempt >= OPEN_ATTEMPTS_MAX) return held;
    await sleep(OPEN_RETRY_MS);
  }
}

/** The holder's pid, or empty if that is unknown. Undefined if the lock is free. */
export async function kernelHolder(directory: string): Promise<string | undefined> {
  if (process.platform === "linux") return await listenerOn(abstractPath(directory));
  const pid = IS_WINDOWS ? await listenerOn(pipeOf(join(directory, WINDOWS_FILE))) : undefined;
  if (pid !== undefined) return pid;
  const held = await lockFile(directory);
  held?.close();
  return held ? undefined : "";
}

/** The previous release uses this name too. */
function abstractPath(directory: string): string {
  const { dev, ino } = statSync(directory, { bigint: true });
  return `\0holdfast-${dev}-${ino}`;
}

function openExclusively(directory: string): Held | undefined {
  const { O_CREAT, O_NONBLOCK, O_RDONLY, O_RDWR } = constants;
  if (!IS_WINDOWS && !BSD.includes(process.platform)) return NOTHING;
  try {
    const descriptor = IS_WINDOWS
      ? openSync(join(directory, WINDOWS_FILE), O_RDWR | O_CREAT | UV_FS_O_EXLOCK)
      : openSync(directory, O_RDONLY | O_NONBLOCK | O_EXLOCK);
    return { close: () => closeSync(descriptor) };
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    if (code === (IS_WINDOWS ? "EBUSY" : "EAGAIN")) return undefined;
    if (!IS_WINDOWS && NO_FLOCK.includes(code)) return NOTHING;
    throw error;
  }
}
