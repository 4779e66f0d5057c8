// Notices that the files of a running node were deleted, moved or replaced. The node could go on
// writing to them, because they are open. But the next start would not find them, and everything
// that was confirmed would be lost.
//
// One file is looked at after the other. So a disk that hangs keeps only one thread waiting, and is
// never taken for an empty one: only the answer "there is no such file" counts, or another file
// under the same name.

import { join } from "node:path";
import { type FileLayer, failIfStuck } from "../wal/files.ts";

const TABLE_FILE = "table/data.mdb";

export class LostFilesError extends Error {
  /** @param name Of the file in the directory. Empty: the directory itself. */
  constructor(directory: string, name = "") {
    super(
      `${join(directory, name)} was deleted, moved or replaced while the node was running. What the node has confirmed is lost, unless you put it back. Start the node with an empty data directory to copy everything from the other replicas`,
    );
  }
}

interface DirectoryWatchOptions {
  readonly files: FileLayer;
  readonly directory: string;
  readonly checkMs: number;
  /** Names of the log's files that the next start will need. */
  readonly logFiles: () => readonly string[];
  readonly lost: (error: LostFilesError) => void;
}

export class DirectoryWatch {
  readonly #options: DirectoryWatchOptions;
  /** The identity of each file when it was first seen. */
  #known = new Map<string, string>();
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(options: DirectoryWatchOptions) {
    this.#options = options;
    void this.#watch();
  }

  async #watch(): Promise<void> {
    const lost = await this.#check();
    if (this.#closed) return;
    if (lost) this.#options.lost(lost);
    else this.#timer = setTimeout(() => void this.#watch(), this.#options.checkMs);
  }

  async #check(): Promise<LostFilesError | undefined> {
    const { files, directory, logFiles } = this.#options;
    const seen = new Map<string, string>();
    for (const name of ["", TABLE_FILE, ...logFiles()]) {
      const known = this.#known.get(name);
      // An error of the disk does not say that the file is gone.
      const found = await files.identity(join(directory, name)).catch(() => "?");
      const isGone = found === undefined || (found !== "?" && known !== undefined && found !== known);
      const isNeeded = name === "" || name === TABLE_FILE || logFiles().includes(name);
      if (isGone && isNeeded) return new LostFilesError(directory, name);
      const identity = found === "?" ? known : found;
      if (identity !== undefined) seen.set(name, identity);
    }
    this.#known = seen;
    return undefined;
  }

  /** Looks once more and ends. Returns what is lost, if the disk answers in time. */
  async close(): Promise<LostFilesError | undefined> {
    this.#closed = true;
    clearTimeout(this.#timer);
    return failIfStuck("a look at the data directory", this.#check(), this.#options.checkMs).catch(() => undefined);
  }
}
