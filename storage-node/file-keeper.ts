// Answers the leader's order to copy this node's files, because they may have writes that the
// cluster has given up (M13). The node stops for the copy, and then starts again.
//
// While the disk has no room, the node keeps running, so that it still votes. The leader repeats the
// order, and leaves the data alone. Only `--accept-old-data` lets such a node continue without a copy.

import { monotonicMs } from "../shared/process/clock.ts";
import type { Logger } from "pino";
import { copyDataAside, keptLosses, missingRoom } from "./engine/directory/kept-copy.ts";

const MIB = 1024 ** 2;
/** A node on a full disk writes a checkpoint once it has space, so the copy then needs more. */
const MARGIN_MIB = 16;
const REMINDER_MS = 60_000;

interface FileKeeperOptions {
  readonly directory: string;
  readonly acceptsOldData: boolean;
  readonly log: Logger;
  /** Stops the node, runs the step, and starts the node again. Ends the process if that fails. */
  readonly restart: (why: string, step: () => Promise<void>) => void;
}

export class FileKeeper {
  readonly #options: FileKeeperOptions;
  readonly #kept: Set<string>;
  #warnedAt = -Infinity;

  /** Call it before the directory is opened. */
  static async open(options: FileKeeperOptions): Promise<FileKeeper> {
    return new FileKeeper(options, new Set(await keptLosses(options.directory)));
  }

  private constructor(options: FileKeeperOptions, kept: Set<string>) {
    this.#options = options;
    this.#kept = kept;
  }

  hasKept(loss: string): boolean {
    return this.#kept.has(loss);
  }

  keep(loss: string): void {
    // A checkpoint may delete a file meanwhile. The leader asks again.
    void missingRoom(this.#options.directory).then(
      (bytes) => (bytes > 0 ? this.#lacksRoom(loss, bytes) : this.#copy(loss)),
      (error: unknown) => this.#options.log.warn(error, "cannot measure the files of this node"),
    );
  }

  #copy(loss: string): void {
    const { directory, log, restart } = this.#options;
    restart("this node may have writes that the cluster has given up, so it stops to copy its files", async () => {
      const aside = await copyDataAside(directory, loss);
      log.warn(
        { aside },
        `a copy of this node's files stays in ${aside}, because they may have the last copy of some keys. Delete it if no key is missing`,
      );
    });
  }

  #lacksRoom(loss: string, bytes: number): void {
    const { acceptsOldData, log } = this.#options;
    if (acceptsOldData) this.#kept.add(loss);
    if (monotonicMs() - this.#warnedAt < REMINDER_MS) return;
    this.#warnedAt = monotonicMs();
    const what = "this node may have writes that the cluster has given up, and has no room for a copy of its files";
    if (acceptsOldData) return log.warn(`${what}. It continues without one, because of --accept-old-data`);
    log.error(
      `${what}. It serves once you free ${Math.ceil(bytes / MIB) + MARGIN_MIB} MiB. Or stop it, copy its directory to another disk, and start it once with --accept-old-data`,
    );
  }
}
