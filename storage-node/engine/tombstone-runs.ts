// Caches runs of deleted keys, so that range scans can skip them. A queue deletes its keys at the
// front, and every read of its head would otherwise step over all of them again: over tombstones
// for ten minutes, and then over the memtable's removal markers until the next checkpoint.
//
// Each slot keeps one such gap, in memory only: the longest that a scan has found.

import { compare, compareKeys, type Version } from "../../shared/model/record.ts";

interface Gap {
  /** A listing finds nothing from `start` (inclusive) to `end` (exclusive). */
  readonly start: string;
  readonly end: string;
  /** Number of registers in the run. */
  readonly skipped: number;
  /** The newest tombstone among them. Zero if there is none. */
  readonly newest: Version;
}

/** Shorter runs are not worth caching. */
const SKIPPED_MIN = 64;

export class TombstoneRuns {
  readonly #gaps = new Map<number, Gap>();

  /**
   * The gap that a listing has come to, or has just left.
   * @param at The next key of the listing. Backwards: its keys are before this one.
   * @param leavesOut Up to which version it leaves out tombstones.
   */
  at(slot: number, at: string, leavesOut: Version): Gap | undefined {
    const gap = this.#gaps.get(slot);
    if (!gap || compareKeys(at, gap.start) < 0 || compareKeys(at, gap.end) > 0) return undefined;
    return compare(gap.newest, leavesOut) <= 0 ? gap : undefined;
  }

  found(slot: number, gap: Gap): void {
    if (gap.skipped >= Math.max(SKIPPED_MIN, this.#gaps.get(slot)?.skipped ?? 0)) this.#gaps.set(slot, gap);
  }

  written(slot: number, key: string): void {
    if (this.#gaps.size === 0) return;
    const gap = this.#gaps.get(slot);
    if (gap && compareKeys(key, gap.start) >= 0 && compareKeys(key, gap.end) < 0) this.#gaps.delete(slot);
  }

  clear(): void {
    this.#gaps.clear();
  }
}
