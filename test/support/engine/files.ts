// A simulated disk for the engine's log. Files are in memory, and tests can make any operation
// fail, and cut the power at any moment.
//
// After a power cut the disk has what a real one may have: any of the sectors of an unfinished
// write, and the first few of the new, renamed and deleted files since the last sync of the
// directory.
//
// A write can also fail as on Linux: the new bytes stay in memory, and everybody reads them. But
// they are not on the disk, and are never written later.
import { mkdir } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { type DurableFile, type FileLayer, realFiles } from "../../../storage-node/engine/wal/files.ts";
import { seededRandom } from "../random.ts";

const SECTOR = 512;
const PAGE = 4096;

export type FileOperation = "write" | "open" | "truncate" | "rename" | "remove" | "syncDirectory" | "read" | "names";

/** The content of a file, which all of its names share. */
interface Contents {
  bytes: Buffer;
  /** Pages that differ on the disk, because writing them has failed. */
  readonly stale: Map<number, Buffer>;
}

interface PendingWrite {
  readonly contents: Contents;
  readonly bytes: Buffer;
  readonly offset: number;
}

type Names = Map<string, Contents>;

class PowerCutError extends Error {}

/** A write fails with this after the new bytes have reached the memory of the operating system. */
export class NotOnDiskError extends Error {
  readonly code = "EIO";
}

function systemError(code: string): Error {
  return Object.assign(new Error(`${code}: simulated`), { code });
}

export class SimulatedFiles implements FileLayer {
  readonly #random: () => number;
  /** The files that the running process sees. */
  #names: Names = new Map();
  /** The files that certainly survive a power cut, and the changes since then. */
  #durableNames: Names = new Map();
  #changes: ((names: Names) => void)[] = [];
  readonly #inFlight = new Set<PendingWrite>();
  #cut = false;
  /** The number of operations so far. */
  operations = 0;
  /** Called before each operation. If it returns or throws an error, the operation fails. */
  before: ((operation: FileOperation, name: string, index: number) => Error | undefined) | undefined;
  /** Selects operations that never end. */
  stuck: ((operation: FileOperation, name: string) => boolean) | undefined;
  /** Free bytes on the disk. A write that needs more fails with ENOSPC. */
  free = 2 ** 40;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  /** Cuts the power. From now on every operation fails. Returns the disk for the next process. */
  cut(): SimulatedFiles {
    this.#cut = true;
    for (const contents of new Set([...this.#durableNames.values(), ...this.#names.values()])) {
      for (const [page, bytes] of contents.stale) bytes.copy(contents.bytes, page * PAGE);
      contents.stale.clear();
    }
    for (const { contents, bytes, offset } of this.#inFlight) this.#tear(contents, bytes, offset);
    const kept = this.#changes.slice(0, Math.floor(this.#random() * (this.#changes.length + 1)));
    for (const change of kept) change(this.#durableNames);
    const next = new SimulatedFiles(Math.floor(this.#random() * 2 ** 32));
    for (const [name, contents] of this.#durableNames) next.put(name, contents.bytes);
    return next;
  }

  /** Kills the process, but keeps the power on. Returns the disk for the next process. */
  killed(): SimulatedFiles {
    this.#cut = true;
    const next = new SimulatedFiles(Math.floor(this.#random() * 2 ** 32));
    for (const { contents, bytes, offset } of this.#inFlight) overwrite(contents, bytes, offset);
    for (const [name, contents] of this.#names) next.put(name, contents.bytes, contents.stale);
    return next;
  }

  /** Creates a file that is durable. */
  put(path: string, bytes: Buffer, stale: ReadonlyMap<number, Buffer> = new Map()): void {
    const contents = { bytes: Buffer.from(bytes), stale: new Map(stale) };
    this.#names.set(path, contents);
    this.#durableNames.set(path, contents);
  }

  /** The content of a file. Tests may change it. */
  bytes(path: string): Buffer {
    const contents = this.#names.get(path);
    if (!contents) throw systemError("ENOENT");
    return contents.bytes;
  }

  /** The same disk, with its files in another directory. */
  moved(from: string, to: string): SimulatedFiles {
    const next = new SimulatedFiles(this.operations + 1);
    for (const [path, { bytes, stale }] of this.#names) next.put(path.replace(from, to), bytes, stale);
    return next;
  }

  paths(): string[] {
    return [...this.#names.keys()].sort();
  }

  #tear(contents: Contents, bytes: Buffer, offset: number): void {
    for (let sector = Math.floor(offset / SECTOR); sector * SECTOR < offset + bytes.length; sector++) {
      if (this.#random() < 0.5) continue;
      const start = Math.max(sector * SECTOR, offset);
      const end = Math.min((sector + 1) * SECTOR, offset + bytes.length);
      overwrite(contents, bytes.subarray(start - offset, end - offset), start);
    }
  }

  async #step(operation: FileOperation, path: string): Promise<void> {
    this.#alive();
    if (this.stuck?.(operation, basename(path))) await new Promise<never>(() => undefined);
    this.#begin(operation, path);
    for (let iterations = Math.floor(this.#random() * 3); iterations > 0; iterations--)
      await new Promise((resolve) => setImmediate(resolve));
    this.#alive();
  }

  #begin(operation: FileOperation, path: string): void {
    this.operations++;
    this.#alive();
    const error = this.before?.(operation, basename(path), this.operations);
    this.#alive();
    if (error) throw error;
  }

  #alive(): void {
    if (this.#cut) throw new PowerCutError("the power was cut");
  }

  #change(change: (names: Names) => void): void {
    change(this.#names);
    this.#changes.push(change);
  }

  async makeDirectory(path: string): Promise<void> {
    await mkdir(path, { recursive: true });
  }

  async names(directory: string): Promise<string[]> {
    await this.#step("names", directory);
    return [...this.#names.keys()].filter((path) => dirname(path) === directory).map((path) => basename(path));
  }

  async read(path: string): Promise<Buffer> {
    await this.#step("read", path);
    return Buffer.from(this.bytes(path));
  }

  async open(path: string, { create }: { readonly create: boolean }): Promise<DurableFile> {
    if (basename(path) === "data.mdb") return realFiles.open(path, { create }); // of LMDB
    await this.#step("open", path);
    if (create) {
      const made: Contents = { bytes: Buffer.alloc(0), stale: new Map() };
      this.#change((names) => names.set(path, made));
    }
    const contents = this.#names.get(path);
    if (!contents) throw systemError("ENOENT");
    return {
      write: (bytes, offset) => this.#write(path, contents, { bytes: Buffer.from(bytes), offset }),
      writeBlocking: (bytes, offset) => this.#writeNow(path, contents, { bytes: Buffer.from(bytes), offset }),
      close: () => Promise.resolve(),
    };
  }

  async #write(path: string, contents: Contents, { bytes, offset }: { bytes: Buffer; offset: number }): Promise<void> {
    const pending: PendingWrite = { contents, bytes, offset };
    this.#inFlight.add(pending);
    try {
      await this.#step("write", path);
      this.#store(pending);
    } catch (error) {
      if (error instanceof NotOnDiskError) keepInMemory(pending);
      throw error;
    } finally {
      this.#inFlight.delete(pending);
    }
  }

  #writeNow(path: string, contents: Contents, { bytes, offset }: { bytes: Buffer; offset: number }): void {
    const pending: PendingWrite = { contents, bytes, offset };
    this.#inFlight.add(pending);
    try {
      this.#begin("write", path);
      this.#store(pending);
    } catch (error) {
      if (error instanceof NotOnDiskError) keepInMemory(pending);
      throw error;
    } finally {
      this.#inFlight.delete(pending);
    }
  }

  #store({ contents, bytes, offset }: PendingWrite): void {
    const longer = offset + bytes.length - contents.bytes.length;
    if (longer > this.free) throw systemError("ENOSPC");
    this.free -= Math.max(0, longer);
    overwrite(contents, bytes, offset);
    for (const page of pagesOf(offset, bytes)) contents.stale.delete(page);
  }

  async truncate(path: string, bytes: number): Promise<void> {
    await this.#step("truncate", path);
    const contents = this.#names.get(path);
    if (!contents) throw systemError("ENOENT");
    this.free += contents.bytes.length - bytes;
    contents.bytes = contents.bytes.subarray(0, bytes);
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#step("rename", from);
    const contents = this.#names.get(from);
    if (!contents) throw systemError("ENOENT");
    this.#change((names) => {
      names.delete(from);
      names.set(to, contents);
    });
  }

  async remove(path: string): Promise<void> {
    await this.#step("remove", path);
    this.free += this.#names.get(path)?.bytes.length ?? 0;
    this.#change((names) => names.delete(path));
  }

  async syncDirectory(directory: string): Promise<void> {
    await this.#step("syncDirectory", directory);
    this.#durableNames = new Map(this.#names);
    this.#changes = [];
  }

  /** These files are never deleted. */
  identity(path: string): Promise<string> {
    return Promise.resolve(path);
  }

  freeBytes(): Promise<number> {
    return Promise.resolve(this.free);
  }

  volumeBytes(): Promise<number> {
    return Promise.resolve(Infinity);
  }
}

function pagesOf(offset: number, bytes: Uint8Array): number[] {
  const first = Math.floor(offset / PAGE);
  return Array.from({ length: Math.ceil((offset + bytes.length) / PAGE) - first }, (_, index) => first + index);
}

function keepInMemory({ contents, bytes, offset }: PendingWrite): void {
  for (const page of pagesOf(offset, bytes)) {
    const old = contents.bytes.subarray(page * PAGE, (page + 1) * PAGE);
    if (!contents.stale.has(page)) contents.stale.set(page, Buffer.from(old));
  }
  overwrite(contents, bytes, offset);
}

function overwrite(contents: Contents, bytes: Buffer, offset: number): void {
  const end = offset + bytes.length;
  if (end > contents.bytes.length)
    contents.bytes = Buffer.concat([contents.bytes, Buffer.alloc(end - contents.bytes.length)]);
  bytes.copy(contents.bytes, offset);
}
