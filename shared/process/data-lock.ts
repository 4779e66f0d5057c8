// The lock on a directory with data. It also excludes processes that directory-lock.ts cannot see.
//
// A Unix socket can only be reached in its own kernel, and through the same mount. Through NFS,
// FUSE or a shared folder of Docker Desktop, a live lock looks dead. A heartbeat would not help,
// because a blocked holder looks dead too. So the holder leaves a record of where it runs:
//
//   lock-held-local-3f2a9c41d07b-4711.sock    kind of file system, hash of boot and device, pid
//
// A record is stale if it comes from the same boot and device, if the disk is local to both sides,
// or if it comes from an earlier boot of this machine. Any other one stays until the user deletes
// it. Each process writes its record before it reads the others, so of two that overlap, at least
// one gives way.
//
// Every release reads that name, so the machine is in a second one. It is only written on a
// file system that may or may not be local, such as FUSE:
//
//   lock-boot-8c1d02e7b6a4-5e90f3a1c2d8.sock    hash of boot, hash of `placeOf` and the hash above
//
// The name is all there is, so a record needs no space and is never half written. It is a socket
// because Node.js deletes those when a process ends by itself.

import { constants, existsSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { DirectoryInUseError, type DirectoryLock, isLockFile, lockDirectory } from "./directory-lock.ts";
import { bootId, isOnLocalDisk, placeOf, shortHash } from "./machine.ts";
import { isThreadRecord, recordThread } from "./thread-record.ts";
import { announceAt, closeAll, type Held, listenerAt } from "./unix-sockets.ts";
import { IS_WINDOWS } from "./windows.ts";
import { chownAdvice } from "./denied-files.ts";
import { rmSync, statSync } from "./stat-calls.ts";
import { isAllowed } from "./user.ts";

const RECORD = /^lock-held-(local|shared)-([\da-f]{12})-(\d+)\.sock$/;
const BOOT_RECORD = /^lock-boot-([\da-f]{12})-([\da-f]{12})\.sock$/;

/** How a process sees a directory. */
interface View {
  readonly kind: string;
  readonly mount: string;
  /** Only for this process, and only if it writes a boot record. */
  readonly place?: string | undefined;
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
    for (const name of recordNames(own)) records.push(await writeRecord(directory, name));
    checkNoneElsewhere(directory, own);
    return { release };
  } catch (error) {
    await release();
    throw error;
  }
}

/** Whether a name in a directory belongs to its lock, and so is no data. */
export function isDataLockFile(name: string): boolean {
  return isLockFile(name) || isHolderRecord(name) || BOOT_RECORD.test(name) || isThreadRecord(name);
}

export function isHolderRecord(name: string): boolean {
  return RECORD.test(name);
}

/** The pid of the latest holder, also if it is blocked. Empty if it has left no record. */
export function recordedPid(directory: string): string {
  return recordsIn(directory)[0]?.pid ?? "";
}

function viewOf(directory: string): View {
  const mount = shortHash(`${bootId()} ${statSync(directory).dev}`);
  return isOnLocalDisk(directory) ? { kind: "local", mount } : { kind: "shared", mount, place: placeOf(directory) };
}

/** The boot record comes first and goes last, so that a kill never leaves the other without it. */
function recordNames({ kind, mount, place }: View): string[] {
  const held = `lock-held-${kind}-${mount}-${process.pid}.sock`;
  return place === undefined ? [held] : [`lock-boot-${shortHash(bootId())}-${shortHash(place + mount)}.sock`, held];
}

function isElsewhere(record: HolderRecord, own: View): boolean {
  if (record.mount === own.mount || (record.kind === "local" && own.kind === "local")) return false;
  return !isOfEarlierBoot(record, own);
}

/** Within one boot, the holder may be alive behind another mount at the same place. */
function isOfEarlierBoot({ file, mount }: HolderRecord, { place }: View): boolean {
  if (place === undefined) return false;
  return namesIn(dirname(file)).some((name) => {
    const [, boot, where] = BOOT_RECORD.exec(name) ?? [];
    return where === shortHash(place + mount) && boot !== shortHash(bootId());
  });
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
  for (const name of namesIn(directory)) if (BOOT_RECORD.test(name)) rmSync(join(directory, name), { force: true });
}

async function writeRecord(directory: string, name: string): Promise<Held> {
  const file = join(directory, name);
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
