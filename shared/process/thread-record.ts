// Extends the lock of a worker thread until the thread's last write has ended.
//
// When a thread is terminated, Node.js closes its sockets, then waits for its work in the thread
// pool, and only then closes its files and ends it. The locks of macOS and Windows include an open
// file, but those of Linux are all sockets. So there a worker thread also leaves an empty file,
// which counts for as long as /proc shows the thread:
//
//   lock-thread-4711-4720-3f2a9c41d07b    pid, thread id, hash of its start and the directory
//
// A process in another pid namespace cannot see the thread, and takes its record for stale.

import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isMainThread } from "node:worker_threads";
import { identityOf } from "./data-directory.ts";
import { DirectoryInUseError } from "./directory-lock.ts";
import { bootId, shortHash, systemText } from "./machine.ts";
import { addressOf, closeAll, type Held } from "./unix-sockets.ts";
import { createForOwner } from "./ownership.ts";
import { rmSync } from "./stat-calls.ts";

const RECORD = /^lock-thread-(\d+)-((\d+)-[\da-f]{12})$/;
/** Among the fields of proc_pid_stat(5) that follow the name. */
const FIELD = { flags: 6, startTime: 19 };
/** /proc still shows a thread for a moment after `terminate` has resolved. */
const PF_EXITING = 0x4;

export function isThreadRecord(name: string): boolean {
  return RECORD.test(name);
}

/**
 * Replaces the records of earlier threads. Only for the holder of the directory's lock.
 * @throws DirectoryInUseError if one of them may still write
 */
export function recordThread(directory: string): Held {
  const own = isMainThread || process.platform !== "linux" ? undefined : liveThread("thread-self", directory);
  for (const name of readdirSync(directory).filter(isThreadRecord)) {
    const [, pid = "", thread, id = ""] = RECORD.exec(name) ?? [];
    if (thread !== own && thread === liveThread(id, directory)) throw new DirectoryInUseError(directory, pid);
    rmSync(join(directory, name), { force: true });
  }
  if (own === undefined) return { close: () => {} };
  const file = join(directory, `lock-thread-${process.pid}-${own}`);
  createForOwner(file);
  writeFileSync(file, "");
  const address = addressOf(file); // stays valid if the directory is moved
  return { close: () => closeAll({ close: () => rmSync(address.path, { force: true }) }, address) };
}

/**
 * A thread's part of a record's name. It matches neither a later thread with the same id, nor a
 * copy of the directory. Undefined if the thread has ended.
 */
function liveThread(id: string, directory: string): string | undefined {
  const stat = systemText(`/proc/${id}/stat`);
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  if (stat === "" || (Number(fields[FIELD.flags]) & PF_EXITING) !== 0) return undefined;
  return `${Number.parseInt(stat)}-${shortHash(`${bootId()} ${fields[FIELD.startTime]} ${identityOf(directory)}`)}`;
}
