// Admission control for a disk that is filling up:
//
// - Space is tight: checkpoints and log segments get smaller, so that they fit in what is left.
// - The disk is full except for a reserve: puts are refused. Deletes continue and use the reserve.
// - Most of the reserve is gone: deletes are refused, too. The rest is for fences, votes,
//   checkpoints, and the writes that the leader has to finish (C17).
//
// The node recovers by itself when there is space again. The table's file never shrinks, but LMDB
// reuses its free pages, so they count as free space.

import { clearTimeout, setTimeout } from "../../../shared/process/timers.ts";
import type { Admission } from "../../../shared/protocol/node-messages.ts";
import type { EngineLimits } from "../engine.ts";
import { type FileLayer, isIoError, isNoSpace } from "../wal/files.ts";

/** Which write found the disk full. */
type SpaceReason = "log" | "table";

/** Space in the file of the table, in bytes. */
export interface TableSpace {
  /** Pages that are not in use. */
  readonly free: number;
  /** Overflow pages of large values, which must be contiguous. */
  readonly large: number;
  /** How much the file may grow before this process runs out of address space. */
  readonly growth: number;
}

/** On a smaller volume, everything that takes space shrinks with it. */
const SMALL_VOLUME_BYTES = 1024 ** 3;
/** Some file systems do not know their size, and report 0. */
const VOLUME_BYTES_MIN = 1024 ** 2;
/** Each transaction costs an fsync, so they must not get too small. */
const TRANSACTION_OPERATIONS_MIN = 250;

/** The limits for a volume of this size. */
export function fitTo(volumeBytes: number, limits: EngineLimits): EngineLimits {
  const share = Math.max(volumeBytes, VOLUME_BYTES_MIN) / SMALL_VOLUME_BYTES;
  if (share >= 1) return limits;
  const part = (limit: number): number => Math.floor(limit * share);
  return {
    ...limits,
    memtableBytesMax: part(limits.memtableBytesMax),
    walBytesMax: part(limits.walBytesMax),
    segmentBytesFirst: part(limits.segmentBytesFirst),
    segmentBytesMax: part(limits.segmentBytesMax),
    batchBytesMax: part(limits.batchBytesMax),
    transactionOperationsMax: Math.max(part(limits.transactionOperationsMax), TRANSACTION_OPERATIONS_MIN),
    transactionBytesMax: part(limits.transactionBytesMax),
    freeBytesMin: part(limits.freeBytesMin),
  };
}

/** Space is tight below this many reserves: the largest checkpoint and its log might not fit. */
const TIGHT_RESERVES = 12;
/** The log cannot use the table's free pages. It holds two memtables of up to one reserve each. */
const LOG_RESERVES = 3;
/** The smallest checkpoint, compared with a normal one. */
const SCALE_MIN = 1 / 32;
/** Deletes leave this part of the reserve for fences, votes and checkpoints. */
const CONTROL_SHARE = 1 / 4;
/**
 * Fragmentation: large values need contiguous pages, and few free pages are. Free space up to this
 * share of their size counts as unusable.
 */
const FRAGMENTED_SHARE = 1 / 8;
/**
 * Hysteresis: after the disk was full, puts resume when this share of the reserve is free on top of
 * it. Otherwise the node would flap.
 */
const HYSTERESIS_SHARE = 1 / 4;

const REFUSED = {
  deletes: "puts are refused, reads and deletes still work",
  nothing: "all writes are refused, reads still work",
} as const;

export interface SpaceOptions {
  readonly files: FileLayer;
  readonly directory: string;
  /** The reserve, which puts never use. */
  readonly freeBytesMin: number;
  readonly retryMs: number;
  /** Waiting for space does not keep the process alive. */
  readonly unref?: boolean | undefined;
  readonly log: (message: string) => void;
  readonly table: () => TableSpace;
  /** Disk space that the next checkpoints will need. Negative if they free more than that. */
  readonly bytesNeeded: () => number;
  /**
   * Called periodically while puts are refused. Deleted data frees space only after a checkpoint.
   */
  readonly whileFull: () => void;
}

export class DiskSpace {
  readonly #options: SpaceOptions;
  readonly #reasons = new Set<SpaceReason>();
  readonly #sleepers = new Set<() => void>();
  #checkpointScale = 1;
  #admission: Admission = "puts";
  /** Result of the latest check. A failed write can make `#admission` worse than that. */
  #checked: Admission = "puts";
  /** The table will run out of address space before the disk is full. */
  #growthEnds = false;
  #watch: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(options: SpaceOptions) {
    this.#options = options;
  }

  get admission(): Admission {
    return this.#admission;
  }

  /** Whether the log has found the disk full, so that its current segment is its last one. */
  get stopsLog(): boolean {
    return this.#reasons.has("log");
  }

  /** Size of checkpoints compared with normal ones. Below 1 while space is tight. */
  get checkpointScale(): number {
    return this.#checkpointScale;
  }

  /** A write failed because the disk is full. */
  diskWasFull(reason: SpaceReason): void {
    this.#reasons.add(reason);
    this.#update();
  }

  /** The same kind of write succeeded again. */
  writeSucceeded(reason: SpaceReason): void {
    if (this.#reasons.delete(reason)) this.#update();
  }

  /**
   * Checks the disk, and again later while space is tight. Call it when a segment or a checkpoint
   * has taken or freed space.
   */
  async check(): Promise<void> {
    const { files, directory, whileFull: full } = this.#options;
    const free = await files.freeBytes(directory);
    if (this.#closed) return;
    this.#decide(free);
    if (this.#admission !== "puts") full();
    if (this.#checkpointScale < 1) this.#checkLater();
  }

  #checkLater(): void {
    this.#watch ??= setTimeout(() => {
      this.#watch = undefined;
      // A failure of statfs says nothing about the space.
      this.check().catch(() => this.#closed || this.#checkLater());
    }, this.#options.retryMs).unref();
  }

  #decide(freeBytes: number): void {
    const { freeBytesMin: reserve, table, bytesNeeded: owed } = this.#options;
    const { free, large, growth } = table();
    this.#growthEnds = growth < freeBytes;
    const later = Math.min(freeBytes, growth) - owed();
    const available = later + free;
    const certain = later + Math.max(0, free - large * FRAGMENTED_SHARE);
    const beyond = Math.min(available - reserve, certain - reserve / 2);
    const scaleFor = (bytes: number, reserves: number): number =>
      bytes >= reserve * reserves ? 1 : Math.max(SCALE_MIN, (bytes - reserve / 2) / (reserve * reserves));
    this.#checkpointScale = Math.min(scaleFor(available, TIGHT_RESERVES), scaleFor(freeBytes, LOG_RESERVES));
    const full = beyond < (this.#checked === "puts" ? 0 : reserve * HYSTERESIS_SHARE);
    this.#checked =
      Math.min(freeBytes, growth + free) < reserve * CONTROL_SHARE ? "nothing" : full ? "deletes" : "puts";
    this.#update();
  }

  #update(): void {
    const admission = this.#reasons.size > 0 ? "nothing" : this.#checked;
    if (admission === this.#admission) return;
    this.#admission = admission;
    const { directory, log } = this.#options;
    log(
      `${directory}: ${admission === "puts" ? "the disk has space again: puts are accepted" : this.#refusal(admission)}`,
    );
  }

  #refusal(admission: Exclude<Admission, "puts">): string {
    if (this.#reasons.size === 0 && this.#growthEnds)
      return `the table cannot grow, because this process may not use more addresses: ${REFUSED[admission]}. Raise its limit (\`ulimit -v\`), or delete data`;
    if (admission === "nothing") return `the disk is full: ${REFUSED[admission]}. Free space on this disk`;
    const reserve = Math.ceil(this.#options.freeBytesMin / 1e6);
    return `the disk is full, except for a reserve of ${reserve} MB: ${REFUSED[admission]}. Delete data, or free space on this disk`;
  }

  /**
   * True if an error of the table was caused by a full disk. LMDB reports a write that was cut
   * short as EIO. That counts as a full disk if less space is free than the transaction may have
   * needed.
   */
  async isCauseOf(error: unknown, neededBytes: number): Promise<boolean> {
    const { files, directory } = this.#options;
    if (isNoSpace(error)) return true;
    return isIoError(error) && (await files.freeBytes(directory)) < neededBytes;
  }

  /** Waits until `bytes` are free, or until the engine is closed. */
  async waitFor(bytes: number): Promise<void> {
    const { files, directory } = this.#options;
    do await this.retryLater();
    while (!this.#closed && (await files.freeBytes(directory)) < bytes);
  }

  /** Resolves when it is time to try again, or when the engine is closed. */
  retryLater(): Promise<void> {
    if (this.#closed) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        this.#sleepers.delete(wake);
        resolve();
      };
      const timer = setTimeout(wake, this.#options.retryMs);
      if (this.#options.unref) timer.unref();
      this.#sleepers.add(wake);
    });
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#watch);
    for (const wake of this.#sleepers) wake();
  }
}
