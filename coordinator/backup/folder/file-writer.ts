// Appends changes and marks to one backup file, and keeps the checksum of its bytes.
//
// A new file has a temporary name until its first mark is on disk. So a full backup with its final
// name is complete, and an incremental file always begins with a mark.
import { createHash, type Hash, randomUUID } from "node:crypto";
import { constants } from "node:fs";
import { type FileHandle, open, readdir, rename, rm, stat } from "node:fs/promises";
import path from "node:path";
import { syncDirectory } from "../../../shared/process/file-system.ts";
import type { Mark } from "../snapshot.ts";
import { type Change, changeLine, fileName, type BackupFile, markLine } from "./format.ts";
import { isMissing } from "./reader.ts";
import type { VerifiedFile } from "./verify-file.ts";

export const APPLICATIONS_FILE = "applications.json";
export const LEASE_FILE = "follower.lease";
export const NAME_FILE = "follower.name";
const PART = ".part";
/** Other programs, such as browsers and `export`, also end their unfinished files with `.part`. */
const STEMS = ["whole", "changes", APPLICATIONS_FILE, LEASE_FILE, NAME_FILE] as const;
type Stem = (typeof STEMS)[number];

export class FileWriter {
  readonly kind: BackupFile["kind"];
  readonly #folder: string;
  readonly #handle: FileHandle;
  #name: string;
  #hash = createHash("sha256");
  #bytes = 0;
  #markedBytes = 0;

  private constructor(folder: string, name: string, kind: BackupFile["kind"], handle: FileHandle) {
    this.#folder = folder;
    this.#name = name;
    this.kind = kind;
    this.#handle = handle;
  }

  static async create(folder: string, kind: BackupFile["kind"]): Promise<FileWriter> {
    const name = temporaryName(kind);
    return new FileWriter(folder, name, kind, await open(path.join(folder, name), "ax", 0o600));
  }

  /** Truncates the file after its last mark. */
  static async resume(folder: string, { file, bytes, hash }: VerifiedFile): Promise<FileWriter> {
    const handle = await open(path.join(folder, file.name), constants.O_WRONLY | constants.O_APPEND);
    const writer = new FileWriter(folder, file.name, file.kind, handle);
    try {
      await handle.truncate(bytes);
      await handle.datasync(); // the last follower may have died before it synced this mark
    } catch (error) {
      await writer.close();
      throw error;
    }
    writer.#continueAt(bytes, hash);
    return writer;
  }

  get name(): string {
    return this.#name;
  }

  get hasUnmarkedChanges(): boolean {
    return this.#bytes > this.#markedBytes;
  }

  async write(changes: readonly Change[]): Promise<void> {
    await this.#append(changes.map(changeLine).join(""));
  }

  /** The mark and everything before it is durable when this resolves. */
  async mark(mark: Mark): Promise<void> {
    // With a single sync, a power cut could leave the mark on disk, and a hole before it.
    if (this.hasUnmarkedChanges) await this.#handle.datasync();
    const name = this.#name.endsWith(PART) ? fileName(mark.at, this.kind) : this.#name;
    await this.#append(markLine(mark, name, this.#hash));
    await this.#handle.datasync();
    this.#markedBytes = this.#bytes;
    await this.check();
    if (name === this.#name) return;
    await rename(path.join(this.#folder, this.#name), path.join(this.#folder, name));
    this.#name = name;
    await syncFolder(this.#folder);
  }

  /** @throws Error if the file of this name is not as long as what was written */
  async check(): Promise<void> {
    const found = await stat(path.join(this.#folder, this.#name)).catch((error: unknown) => {
      throw isMissing(error) ? new Error(`${this.#name} was deleted`) : error;
    });
    if (found.size !== this.#bytes) throw new Error(`${this.#name} was changed by another process`);
  }

  /** Removes a file that has no mark. Never rejects: what a mark has confirmed is already synced. */
  async close(): Promise<void> {
    await this.#handle.close().catch(() => {});
    if (this.#name.endsWith(PART)) await rm(path.join(this.#folder, this.#name), { force: true }).catch(() => {});
  }

  #continueAt(bytes: number, hash: Hash): void {
    this.#hash = hash.copy();
    this.#bytes = bytes;
    this.#markedBytes = bytes;
  }

  async #append(text: string): Promise<void> {
    const bytes = Buffer.from(text);
    await this.#handle.appendFile(bytes);
    this.#hash.update(bytes);
    this.#bytes += bytes.length;
  }
}

/** Unique, so that two followers never write into the same new file. */
function temporaryName(stem: Stem): string {
  return `${stem}-${randomUUID().slice(0, 8)}${PART}`;
}

/** Those of a follower that was killed. */
export async function removeTemporaryFiles(folder: string): Promise<void> {
  for (const name of await readdir(folder)) {
    const stem = /^(.+)-[\da-f]{8}\.part$/.exec(name)?.[1];
    if (STEMS.some((own) => own === stem)) await rm(path.join(folder, name), { force: true });
  }
}

/** A backup may be on a network file system, and some of them neither need nor allow this sync. */
export async function syncFolder(folder: string): Promise<void> {
  try {
    await syncDirectory(folder);
  } catch (error) {
    if (!["EINVAL", "ENOTSUP"].includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
  }
}

/** Replaces a small file atomically and durably. */
export async function replaceFile(folder: string, name: Stem, text: string): Promise<void> {
  const temporary = path.join(folder, temporaryName(name));
  try {
    const handle = await open(temporary, "wx", 0o600);
    try {
      await handle.writeFile(text);
      await handle.datasync();
    } finally {
      await handle.close();
    }
    await rename(temporary, path.join(folder, name));
  } finally {
    await rm(temporary, { force: true });
  }
  await syncFolder(folder);
}
