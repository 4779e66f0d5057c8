// Lists a backup folder and reads bytes of its files.
//
// A restore reads each file several times, while retention may delete it. So a reader can keep its
// files open: a deleted file stays readable until it is closed.
import { type FileHandle, open, readdir, stat } from "node:fs/promises";
import path from "node:path";
import { UsageError } from "../../../shared/usage-error.ts";
import { fileNamed, type BackupFile } from "./format.ts";

/** Well below the usual limit of 1,024 descriptors. Retention deletes the first files of a chain. */
const OPEN_FILES_MAX = 512;

export interface ReaderOptions {
  /** Then the caller must call `close()`. */
  readonly keepsOpen?: boolean;
  /** Called before each read, with the bytes read so far. It may throw to cancel. */
  readonly onRead?: (bytes: number) => void;
}

export class FolderReader {
  readonly folder: string;
  readonly #options: ReaderOptions;
  readonly #handles = new Map<string, FileHandle>();
  #bytes = 0;

  constructor(folder: string, options: ReaderOptions = {}) {
    this.folder = folder;
    this.#options = options;
  }

  /** Sorted by time. @throws UsageError if there is no such folder */
  async files(): Promise<readonly BackupFile[]> {
    const names = await readdir(this.folder).catch((error: Error) => {
      throw new UsageError(`cannot read the folder ${this.folder}: ${error.message}`);
    });
    const present = new Set(names);
    return names
      .toSorted()
      .flatMap((name) => fileNamed(name) ?? [])
      .filter(({ name, isCompressed }) => !isCompressed || !present.has(path.parse(name).name));
  }

  /** Fewer bytes only at the end of the file. */
  async read(name: string, start: number, length: number): Promise<Buffer> {
    this.#options.onRead?.(this.#bytes);
    const handle = this.#handles.get(name) ?? (await open(path.join(this.folder, name), "r"));
    if (this.#options.keepsOpen === true && this.#handles.size < OPEN_FILES_MAX) this.#handles.set(name, handle);
    try {
      const buffer = Buffer.allocUnsafe(length);
      let filled = 0;
      while (filled < length) {
        const { bytesRead } = await handle.read(buffer, filled, length - filled, start + filled);
        if (bytesRead === 0) break;
        filled += bytesRead;
      }
      this.#bytes += filled;
      return buffer.subarray(0, filled);
    } finally {
      if (!this.#handles.has(name)) await handle.close();
    }
  }

  async close(): Promise<void> {
    const handles = [...this.#handles.values()];
    this.#handles.clear();
    await Promise.all(handles.map((handle) => handle.close()));
  }
}

/** Size and modification time. Undefined if there is no such file. */
export async function fingerprintOf(folder: string, name: string): Promise<string | undefined> {
  try {
    const { size, mtimeMs } = await stat(path.join(folder, name));
    return `${size} ${mtimeMs}`;
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}

/** ESTALE is what NFS says about a file that another machine has deleted. */
export function isMissing(error: unknown): boolean {
  return ["ENOENT", "ESTALE"].includes((error as NodeJS.ErrnoException).code ?? "");
}

export function isSystemError(error: unknown): boolean {
  return (error as NodeJS.ErrnoException).syscall !== undefined;
}
