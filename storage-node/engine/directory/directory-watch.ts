// Detects that the files of a running node were deleted, moved or replaced. The node could keep
// writing to the open files, but the next start would not find them, and every acknowledged write
// would be lost. A deleted log alone is saved from memory (file-scrub.ts). Each check also reads
// the free space of the disk, for `status`.
//
// It also detects that another process has taken the directory, after a user has deleted the record
// of this one's lock (data-lock.ts). Two writers would destroy the table.
//
// Files are checked one at a time, so a hung disk blocks only one thread. A hung disk is never
// mistaken for an empty one: only ENOENT counts, or a different file under the same name.

import { join } from "node:path";
import { isHolderRecord } from "../../../shared/process/data-lock.ts";
import { clearTimeout, setTimeout } from "../../../shared/process/timers.ts";
import { type FileLayer, failIfStuck } from "../wal/files.ts";

const TABLE_FILE = "table/data.mdb";

export class LostFilesError extends Error {
  /** @param name Of the file in the directory. Empty: the directory itself. */
  constructor(directory: string, name = "") {
    super(
      `${join(directory, name)} was deleted, moved or replaced while the node was running. Put it back if you can: it has confirmed writes. Otherwise see docs/failures.md`,
    );
  }
}

class LostLockError extends LostFilesError {
  constructor(directory: string) {
    super(directory);
    this.message = `another process has taken ${directory}, because this one's lock was deleted. Both may have written to it: stop all processes, and run verify on it`;
  }
}

interface DirectoryWatchOptions {
  readonly files: FileLayer;
  readonly directory: string;
  readonly checkMs: number;
  /** The log segments that recovery would need. */
  readonly logFiles: () => readonly string[];
  /** Gets one of those that was deleted. Returns whether the engine can continue without it. */
  readonly outlives: (name: string) => boolean;
  readonly lost: (error: LostFilesError) => void;
}

export class DirectoryWatch {
  /** Free space on the directory's disk at the latest check. Undefined if that is not known. */
  freeBytes: number | undefined;
  readonly #options: DirectoryWatchOptions;
  /** The identity of each file when it was first seen. */
  #known = new Map<string, string>();
  /** The records of the lock at the first check. */
  #ownRecords: readonly string[] | undefined;
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(options: DirectoryWatchOptions) {
    this.#options = options;
    void this.#watch();
  }

  async #watch(): Promise<void> {
    const { files, directory } = this.#options;
    const lost = await this.#check();
    if (!lost) this.freeBytes = await files.freeBytes(directory).catch(() => undefined);
    if (this.#closed) return;
    if (lost) this.#options.lost(lost);
    else this.#timer = setTimeout(() => void this.#watch(), this.#options.checkMs).unref();
  }

  async #check(): Promise<LostFilesError | undefined> {
    const { files, directory, logFiles, outlives } = this.#options;
    const seen = new Map<string, string>();
    for (const name of ["", TABLE_FILE, ...logFiles()]) {
      const known = this.#known.get(name);
      // An I/O error does not mean that the file is gone.
      const found = await files.identity(join(directory, name)).catch(() => "?");
      const isGone = found === undefined || (found !== "?" && known !== undefined && found !== known);
      const isNeeded = name === "" || name === TABLE_FILE || logFiles().includes(name);
      if (found === undefined && !this.#closed && logFiles().includes(name) && outlives(name)) continue;
      if (isGone && isNeeded) return new LostFilesError(directory, name);
      const identity = found === "?" ? known : found;
      if (identity !== undefined) seen.set(name, identity);
    }
    this.#known = seen;
    return (await this.#isTaken()) ? new LostLockError(directory) : undefined;
  }

  /** A missing record alone is harmless: a cleaner of temporary files may have deleted it. */
  async #isTaken(): Promise<boolean> {
    const { files, directory } = this.#options;
    const records = (await files.names(directory).catch(() => [])).filter(isHolderRecord);
    if (records.length === 0) return false;
    this.#ownRecords ??= records;
    return !this.#ownRecords.some((name) => records.includes(name));
  }

  /** Checks one last time and stops. Returns what is lost, if the disk answers in time. */
  async close(): Promise<LostFilesError | undefined> {
    this.#closed = true;
    clearTimeout(this.#timer);
    return failIfStuck("a check of the data directory", this.#check(), this.#options.checkMs).catch(() => undefined);
  }
}
