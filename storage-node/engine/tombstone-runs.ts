// Caches runs of deleted keys, so that range scans can skip them. A queue deletes its keys at the
// front, and every read of its head would otherwise step over all of them again: over tombstones
// until they are purged, and then over the memtable's removal markers until the next checkpoint.
//
// A queue has several such lists in one partition. So each slot keeps the gaps that scans have
// found last, in memory only.

import { compare, compareKeys, highest, nextKey, type Version } from "../../shared/model/record.ts";

interface Gap {
  /** A listing finds nothing from `start` (inclusive) to `end` (exclusive). */
  readonly start: string;
  readonly end: string;
  /** No tombstone in it is newer. Zero if there is none. */
  readonly newest: Version;
}

/** Shorter runs are not worth caching. */
export const RUN_MIN = 64;
/** In each slot. Every write there is compared with all of them. */
const GAPS_MAX = 8;

export class TombstoneRuns {
  /** The gaps of a slot do not overlap. The one that was found last comes last. */
  readonly #gaps = new Map<number, readonly Gap[]>();

  /**
   * The gap that a listing has come to, or has just left.
   * @param at The next key of the listing. Backwards: its keys are before this one.
   * @param leavesOut Up to which version it leaves out tombstones.
   */
  at(slot: number, at: string, leavesOut: Version): Gap | undefined {
    const gap = this.#gaps.get(slot)?.find((each) => touches(each, at, at));
    return gap && compare(gap.newest, leavesOut) <= 0 ? gap : undefined;
  }

  found(slot: number, gap: Gap): void {
    const known = this.#gaps.get(slot) ?? [];
    const isJoined = (other: Gap): boolean => touches(other, gap.start, gap.end);
    const joined = known.filter(isJoined).reduce(union, gap);
    this.#gaps.set(slot, [...known.filter((other) => !isJoined(other)), joined].slice(-GAPS_MAX));
  }

  /** Splits the gap that has this key. */
  written(slot: number, key: string): void {
    const known = this.#gaps.size === 0 ? undefined : this.#gaps.get(slot);
    if (!known) return;
    for (const gap of known) {
      if (compareKeys(key, gap.end) >= 0 || compareKeys(key, gap.start) < 0) continue;
      const halves = [
        { ...gap, end: key },
        { ...gap, start: nextKey(key) },
      ].filter(({ start, end }) => start !== end);
      this.#gaps.set(slot, known.flatMap((other) => (other === gap ? halves : other)).slice(-GAPS_MAX));
      return;
    }
  }

  clear(): void {
    this.#gaps.clear();
  }
}

function touches(gap: Gap, start: string, end: string): boolean {
  return compareKeys(start, gap.end) <= 0 && compareKeys(end, gap.start) >= 0;
}

function union(a: Gap, b: Gap): Gap {
  return {
    start: compareKeys(a.start, b.start) < 0 ? a.start : b.start,
    end: compareKeys(a.end, b.end) > 0 ? a.end : b.end,
    newest: highest(a.newest, b.newest),
  };
}
