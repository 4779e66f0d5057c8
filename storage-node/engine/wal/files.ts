// The file system interface of the write-ahead log. Tests inject versions that run out of space,
// fail or lose power. LMDB does its own I/O.

import { execFile } from "node:child_process";
import { randomFill } from "node:crypto";
import {
  type BigIntStatsFs,
  close,
  closeSync,
  constants,
  fdatasync,
  fdatasyncSync,
  open,
  openSync,
  readSync,
  write,
  writeSync,
} from "node:fs";
import { open as openHandle, readdir, readFile, stat, statfs } from "node:fs/promises";
import { constants as osConstants } from "node:os";
import { promisify } from "node:util";
import { NO_SPACE_CODES, removeFile, renameFile, syncDirectory } from "../../../shared/process/file-system.ts";
import { clearInterval, setInterval } from "../../../shared/process/timers.ts";
import { createForOwner, makeDirectory } from "../../../shared/process/ownership.ts";

/** A file of fixed size that is written in place. */
export interface DurableFile {
  /** Writes all bytes at an offset, durably once it resolves. Only one write at a time. */
  write(bytes: Uint8Array, offset: number): Promise<void>;
  /** The same, but blocks the process. */
  writeBlocking(bytes: Uint8Array, offset: number): void;
  close(): Promise<void>;
}

export interface FileLayer {
  /** Also creates missing parents. */
  makeDirectory(path: string): Promise<void>;
  /** File names in a directory, in no particular order. */
  names(directory: string): Promise<string[]>;
  /** @throws an error with code ENOENT if there is no such file */
  read(path: string): Promise<Buffer>;
  /**
   * Blocks the process. Returns fewer bytes at the end of the file, and none if it is missing or the
   * disk cannot read them. Without this function, a scrub covers only the table.
   */
  readonly readPart?: (path: string, offset: number, count: number) => Buffer;
  /** Opens a file for writing. `create` empties it, or creates it. */
  open(path: string, options: { readonly create: boolean }): Promise<DurableFile>;
  /** Shortens a file, and follows no link. A power cut may undo it. */
  truncate(path: string, bytes: number): Promise<void>;
  /** Atomic. Durable after `syncDirectory`. */
  rename(from: string, to: string): Promise<void>;
  /** Does nothing if there is no such file. */
  remove(path: string): Promise<void>;
  /** Makes renames and new files in a directory durable. */
  syncDirectory(directory: string): Promise<void>;
  /** Identifies a file by device and inode. Undefined if there is no such file. */
  identity(path: string): Promise<string | undefined>;
  /** Space that this process can use on the directory's file system. Infinity if it has no size. */
  freeBytes(directory: string): Promise<number>;
  /** Size of the directory's file system. Infinity if it reports none. */
  volumeBytes(directory: string): Promise<number>;
}

const openFile = promisify(open);
const closeFile = promisify(close);
const syncFile = promisify(fdatasync);
const writeFile = promisify(write);

// With O_DSYNC, a write is durable when it returns. That takes one trip to a thread instead of two.
// Without that flag, fdatasync follows each write.
const dsync: number | undefined = process.platform === "linux" ? constants.O_DSYNC : undefined;

class RealFile implements DurableFile {
  readonly #descriptor: number;
  #writing: Promise<void> | undefined;

  constructor(descriptor: number) {
    this.#descriptor = descriptor;
  }

  write(bytes: Uint8Array, offset: number): Promise<void> {
    return (this.#writing = this.#write(bytes, offset));
  }

  async #write(bytes: Uint8Array, offset: number): Promise<void> {
    for (let done = 0; done < bytes.length;) {
      const { bytesWritten } = await writeFile(this.#descriptor, bytes, done, bytes.length - done, offset + done);
      done += bytesWritten;
    }
    if (dsync === undefined) await syncFile(this.#descriptor);
  }

  writeBlocking(bytes: Uint8Array, offset: number): void {
    for (let done = 0; done < bytes.length;)
      done += writeSync(this.#descriptor, bytes, done, bytes.length - done, offset + done);
    if (dsync === undefined) fdatasyncSync(this.#descriptor);
  }

  /** A stuck write must end first: it would continue in the next file with this descriptor. */
  async close(): Promise<void> {
    await this.#writing?.catch(() => {}); // its caller got the error
    await closeFile(this.#descriptor);
  }
}

function readPart(path: string, offset: number, count: number): Buffer {
  let descriptor: number | undefined;
  try {
    descriptor = openSync(path, "r");
    const bytes = Buffer.allocUnsafe(count);
    return bytes.subarray(0, readSync(descriptor, bytes, 0, count, offset));
  } catch (error) {
    if (systemCode(error) === "ENOENT" || isIoError(error)) return Buffer.alloc(0);
    throw error;
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

export const realFiles: FileLayer = {
  makeDirectory: async (path) => makeDirectory(path),
  names: (directory) => readdir(directory),
  read: (path) => readFile(path),
  readPart,
  async open(path, { create }) {
    if (create) createForOwner(path);
    const flags = constants.O_WRONLY | (create ? constants.O_CREAT | constants.O_TRUNC : 0) | (dsync ?? 0);
    return new RealFile(await openFile(path, flags, 0o600));
  },
  async truncate(path, bytes) {
    const file = await openHandle(path, constants.O_WRONLY | constants.O_NOFOLLOW);
    try {
      await file.truncate(bytes);
    } finally {
      await file.close();
    }
  },
  rename: renameFile,
  remove: removeFile,
  syncDirectory,
  async identity(path) {
    try {
      const { dev, ino } = await stat(path, { bigint: true });
      return `${dev}:${ino}`;
    } catch (error) {
      if (["ENOENT", "ENOTDIR"].includes(systemCode(error) ?? "")) return undefined;
      throw error;
    }
  },
  freeBytes: (directory) => bytesOf("bavail", directory),
  volumeBytes: (directory) => bytesOf("blocks", directory),
};

/** ramfs, a tmpfs without a limit and many FUSE file systems report 0 blocks, of which 0 are free. */
async function bytesOf(count: "bavail" | "blocks", directory: string): Promise<number> {
  // Without `bigint`, Bun 1.3 cuts the counts to signed 32 bits, so 8 TiB are negative.
  const volume: BigIntStatsFs & { frsize?: bigint } = await statfs(directory, { bigint: true });
  if (Number(volume.blocks) === 0) return Infinity;
  const sizes = { bsize: Number(volume.bsize), frsize: Number(volume.frsize ?? 0) };
  return Number(volume[count]) * (await fragmentBytes(directory, sizes));
}

/** The size of a block in Linux's page cache. */
const PAGE_BYTES = 4096;
const askedFragments = new Map<string, Promise<number>>();

/**
 * The unit in which Linux counts the blocks of a file system: its fragment size. `bsize` is the
 * best size for a read. Usually both are 4096, but for a shared folder of Docker Desktop `bsize` is
 * 256 times as large. Only new versions of Node.js report `frsize`, so we ask the command `stat`.
 */
export async function fragmentBytes(directory: string, volume: { bsize: number; frsize?: number }): Promise<number> {
  const { bsize, frsize } = volume;
  if (frsize !== undefined && frsize > 0) return frsize;
  if (process.platform !== "linux" || bsize <= PAGE_BYTES) return bsize;
  const asked = askedFragments.get(directory) ?? askFragmentBytes(directory);
  askedFragments.set(directory, asked);
  return await asked;
}

function askFragmentBytes(directory: string): Promise<number> {
  return new Promise((resolve) => {
    execFile("stat", ["-f", "-c", "%S", directory], (error, output) => {
      const bytes = Number(output);
      resolve(error === null && bytes > 0 ? bytes : PAGE_BYTES);
    });
  });
}

/** The code of a system error, such as `ENOSPC`. */
export function systemCode(error: unknown): string | undefined {
  const code = (error as { code?: unknown } | null)?.code;
  return typeof code === "string" ? code : undefined;
}

/** True if the disk or the user's quota is full. LMDB reports numbers, Node.js reports names. */
export function isNoSpace(error: unknown): boolean {
  return NO_SPACE_CODES.includes((error as { code?: unknown } | null)?.code);
}

/** True for a device error. LMDB also reports it when a write was cut short. */
export function isIoError(error: unknown): boolean {
  const code = (error as { code?: unknown } | null)?.code;
  return code === "EIO" || code === osConstants.errno.EIO;
}

// N10: a write that never ends counts as a failure. The deadline counts timer ticks rather than
// elapsed time, so a pause of the whole process does not trigger it.
//
// Neither does the wait for one of Node's threads, which an application can fill with its own work.
// Their queue is FIFO, so a tick only counts when a task from the tick before has passed it.

const STEPS = 40;

export class StuckError extends Error {}

/**
 * Settles like `work`, but rejects with StuckError if that takes longer than `stuckMs`. The work
 * itself cannot be stopped, so the caller has to treat the store as broken.
 */
export function failIfStuck<T>(what: string, work: Promise<T>, stuckMs: number): Promise<T> {
  return new Promise((resolve, reject) => {
    let steps = 0;
    let isQueued = false;
    const timer = setInterval(() => {
      if (isQueued) return;
      isQueued = true;
      passThreadPool(() => (isQueued = false));
      if (++steps < STEPS) return;
      clearInterval(timer);
      reject(
        new StuckError(`${what} did not finish within ${stuckMs} ms: the disk hangs or the file system is broken`),
      );
    }, stuckMs / STEPS);
    work.then(resolve, reject).finally(() => clearInterval(timer));
  });
}

/** Node.js has no empty task. This one needs no disk. */
function passThreadPool(passed: () => void): void {
  randomFill(Buffer.alloc(1), passed);
}
