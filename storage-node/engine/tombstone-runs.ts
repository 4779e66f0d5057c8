// Where a slot has many registers in a row that a listing leaves out. A queue deletes its keys at
// the front. Everybody who wants its first key would look at all of them again: for ten minutes at
// tombstones, and then at the notes that memory has of purged ones until the next checkpoint.
//
// Each slot has one gap: the longest that listings have found. It is only in memory.

import { compare, compareKeys, type Version } from "../../shared/model/record.ts";

interface Gap {
  /** From this key on, and before `end`, a listing finds nothing. */
  readonly start: string;
  readonly end: string;
  /** How many registers a listing had to look at. */
  readonly looks: number;
  /** The newest tombstone among them. Zero if there is none. */
  readonly newest: Version;
}

/** Fewer are not worth it. */
const LOOKS_MIN = 64;

export class Gaps {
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
    if (gap.looks >= Math.max(LOOKS_MIN, this.#gaps.get(slot)?.looks ?? 0)) this.#gaps.set(slot, gap);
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
