// The lock on a directory with data. It also excludes processes that directory-lock.ts cannot see.
//
// A Unix socket can only be reached in its own kernel, and through the same mount. Through NFS,
// FUSE or a shared folder of Docker Desktop, a live lock looks dead. A heartbeat would not help,
// because a blocked holder looks dead too. So the holder leaves a record of where it runs:
//
//   lock-held-local-3f2a9c41d07b-4711.sock    kind of file system, hash of boot and device, pid
//
// A record is stale if it comes from the same boot and device, or if the disk is local to both
// sides. Any other one stays until the user deletes it. Each process writes its record before it
// reads the others, so of two that overlap, at least one gives way.
//
// The name is all there is, so a record needs no space and is never half written. It is a socket
// because Node.js deletes those when a process ends by itself.

import { constants, existsSync, readdirSync, rmSync, statfsSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DirectoryInUseError, type DirectoryLock, isLockFile, lockDirectory } from "./directory-lock.ts";
import { bootId, shortHash } from "./machine.ts";
import { isThreadRecord, recordThread } from "./thread-record.ts";
import { announceAt, closeAll, type Held, listenerAt } from "./unix-sockets.ts";
import { IS_WINDOWS } from "./windows.ts";
import { chownAdvice } from "./ownership.ts";
import { isAllowed } from "./user.ts";

const RECORD = /^lock-held-(local|shared)-([\da-f]{12})-(\d+)\.sock$/;

/** File systems that only one kernel mounts at a time, by their type in statfs(2). */
const LOCAL_TYPES = {
  bcachefs: 0xca_45_1a_4e,
  btrfs: 0x91_23_68_3e,
  ecryptfs: 0xf1_5f,
  ext4: 0xef_53,
  f2fs: 0xf2_f5_20_10,
  jfs: 0x31_53_46_4a,
  nilfs: 0x34_34,
  overlayfs: 0x79_4c_76_30,
  ramfs: 0x85_84_58_f6,
  reiserfs: 0x52_65_49_73,
  tmpfs: 0x01_02_19_94,
  ubifs: 0x24_05_19_05,
  wslfs: 0x53_46_48_46,
  xfs: 0x58_46_53_42,
  zfs: 0x2f_c1_2f_c1,
};

/** How a process sees a directory. */
interface View {
  readonly kind: string;
  readonly mount: string;
}

interface HolderRecord extends View {
  readonly file: string;
  readonly pid: string;
}

/** The holder may be alive, but this process cannot ask it. */
export class HeldElsewhereError extends DirectoryInUseError {
  constructor(directory: string, pid: string, message: string) {
    super(directory, pid);
    this.message = message;
  }
}

/** @throws DirectoryInUseError if another process has locked it, or may have */
export async function lockDataDirectory(directory: string): Promise<DirectoryLock> {
  try {
    return await lockAndRecord(directory);
  } catch (error) {
    const text = error instanceof DirectoryInUseError ? deniedLockText(directory) : undefined;
    throw text === undefined ? error : new HeldElsewhereError(directory, recordedPid(directory), text);
  }
}

/** A socket of another user looks alive even after a kill. Undefined if the lock has none. */
export function deniedLockText(directory: string): string | undefined {
  const sockets = namesIn(directory).filter((name) => isLockFile(name) || isHolderRecord(name));
  const denied = sockets
    .map((name) => join(directory, name))
    .find((file) => !isAllowed(file, constants.W_OK) && existsSync(file));
  const advice = denied && chownAdvice(denied, directory);
  return advice && `cannot find out whether a process uses ${directory} (EACCES): ${advice}`;
}

async function lockAndRecord(directory: string): Promise<DirectoryLock> {
  const own = viewOf(directory);
  checkNoneElsewhere(directory, own); // the lock would replace that holder's socket
  const lock = await lockDirectory(directory);
  const records: Held[] = [];
  const release = async (): Promise<void> => {
    try {
      closeAll(...records.splice(0).toReversed());
    } finally {
      await lock.release();
    }
  };
  try {
    await removeStaleRecords(directory, own);
    records.push(recordThread(directory));
    records.push(await writeRecord(directory, own));
    checkNoneElsewhere(directory, own);
    return { release };
  } catch (error) {
    await release();
    throw error;
  }
}

/** Whether a name in a directory belongs to its lock, and so is no data. */
export function isDataLockFile(name: string): boolean {
  return isLockFile(name) || isHolderRecord(name) || isThreadRecord(name);
}

export function isHolderRecord(name: string): boolean {
  return RECORD.test(name);
}

/** The pid of the latest holder, also if it is blocked. Empty if it has left no record. */
export function recordedPid(directory: string): string {
  return recordsIn(directory)[0]?.pid ?? "";
}

/**
 * Other systems do not name their types. A container on them sees a shared one, which is enough.
 */
function viewOf(directory: string): View {
  const isLocal = process.platform !== "linux" || Object.values(LOCAL_TYPES).includes(statfsSync(directory).type >>> 0);
  return { kind: isLocal ? "local" : "shared", mount: shortHash(`${bootId()} ${statSync(directory).dev}`) };
}

function isElsewhere(record: View, own: View): boolean {
  return record.mount !== own.mount && (record.kind !== "local" || own.kind !== "local");
}

function checkNoneElsewhere(directory: string, own: View): void {
  const elsewhere = (where: string): HolderRecord[] => recordsIn(where).filter((one) => isElsewhere(one, own));
  const [holder] = elsewhere(directory);
  if (!holder) return;
  // An embedded store also locks the directory of its node. The user should learn of both at once.
  const below = readdirSync(directory).map((name) => join(directory, name));
  const files = [directory, ...below].flatMap(elsewhere).map(({ file }) => file);
  const who = `a process on another machine or mount (pid ${holder.pid})`;
  const advice = `If it has ended, delete ${files.join(" and ")}`;
  throw new HeldElsewhereError(
    directory,
    holder.pid,
    `${who} has opened ${directory}, and has not closed it. ${advice}`,
  );
}

/** A record answers if its holder has lost the lock's own socket. */
async function removeStaleRecords(directory: string, own: View): Promise<void> {
  for (const { file, pid } of recordsIn(directory).filter((one) => !isElsewhere(one, own))) {
    if (!IS_WINDOWS && (await listenerAt(file, false)) !== undefined) throw new DirectoryInUseError(directory, pid);
    rmSync(file, { force: true });
  }
}

async function writeRecord(directory: string, { kind, mount }: View): Promise<Held> {
  const file = join(directory, `lock-held-${kind}-${mount}-${process.pid}.sock`);
  if (IS_WINDOWS) {
    writeFileSync(file, "");
    return { close: () => rmSync(file, { force: true }) };
  }
  const socket = await announceAt(file);
  if (!socket) throw new DirectoryInUseError(directory, "");
  return socket;
}

function recordsIn(directory: string): HolderRecord[] {
  return namesIn(directory).flatMap((name) => {
    const [, kind = "", mount = "", pid] = RECORD.exec(name) ?? [];
    return pid === undefined ? [] : [{ file: join(directory, name), kind, mount, pid }];
  });
}

/** None if it is missing, a file, or a folder of another user, such as lost+found. */
function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch (error) {
    if (["ENOENT", "ENOTDIR", "EACCES"].includes((error as NodeJS.ErrnoException).code ?? "")) return [];
    throw error;
  }
}
