// Counts the keys of a range part by part, and caches the count of each part (C16).
//
// A write invalidates the part of its key. A queue changes at its ends, so nearly all of its parts
// stay cached. The cache is only in memory, with about one entry per PART_KEYS registers.
//
// Parts end at content-defined keys, as in range-digests.ts. So replicas with the same registers
// return the same parts, whatever each has cached, and the leader can compare them.

import { PAGE_BYTES, PART_KEYS } from "../../shared/limits.ts";
import { type Digest, EMPTY_DIGEST, entryDigest, isPartBoundary, toggle } from "../../shared/model/hash.ts";
import { compareKeys, nextKey } from "../../shared/model/record.ts";
import type { CountedPart, CountRange, Visit, WalkRange } from "./engine.ts";
import { firstAfter } from "./sorted.ts";

/** `Engine.walk` for the slot. */
type Walk = (range: WalkRange, visit: Visit) => string | undefined;

interface CachedPart extends CountedPart {
  readonly from: string;
  readonly last: string;
  /** The times between which the same keys have expired. The cluster's time can step back. */
  readonly validFrom: number;
  readonly validUntil: number;
}

/** A part ends after this many times PART_KEYS registers, because reading it blocks the node. */
const PART_FACTOR_MAX = 2;
/** What a part adds to a page, beside its last key. */
const ROW_BYTES = 32;

export class RangeCounts {
  readonly #walk: Walk;
  /** In order, and without overlaps. */
  readonly #parts: CachedPart[] = [];

  constructor(walk: Walk) {
    this.#walk = walk;
  }

  /** Call it for every register that is written or removed. */
  changed(key: string): void {
    const place = this.#placeOf(key);
    const part = this.#parts[place];
    if (part && compareKeys(part.from, key) <= 0) this.#parts.splice(place, 1);
  }

  /** See `Engine.countRange`. */
  page(range: CountRange, limit: number): CountedPart[] {
    const parts: CountedPart[] = [];
    let rest = range;
    let visited = 0;
    let bytes = 0;
    while (parts.length < limit && visited < PART_KEYS && bytes < PAGE_BYTES) {
      const cached = this.#cached(rest);
      const found = cached ? { part: cached, visited: 0 } : this.#read(rest);
      const { count, digest, last } = found.part;
      parts.push({ count, digest, last });
      if (last === undefined) break;
      visited += found.visited;
      bytes += last.length + ROW_BYTES;
      rest = { ...rest, from: nextKey(last) };
    }
    return parts;
  }

  /** The first part of a range, if it is cached. */
  #cached({ from, to, time }: CountRange): CachedPart | undefined {
    const part = this.#parts[this.#placeOf(from)];
    if (part?.from !== from || compareKeys(part.last, to) >= 0) return undefined;
    return time >= part.validFrom && time < part.validUntil ? part : undefined;
  }

  /** Counts the first part of a range. Caches it, unless the range ends before it does. */
  #read({ from, to, time }: CountRange): { readonly part: CountedPart; readonly visited: number } {
    let count = 0;
    let digest: Digest = EMPTY_DIGEST;
    let visited = 0;
    let [validFrom, validUntil] = [0, Infinity];
    let isWhole = false as boolean;
    const last = this.#walk({ from, to }, (key, { version, tombstone, expiresAt }) => {
      if (expiresAt !== 0 && expiresAt <= time) validFrom = Math.max(validFrom, expiresAt);
      else if (!tombstone) {
        count++;
        digest = toggle(digest, entryDigest(key, version));
        if (expiresAt !== 0) validUntil = Math.min(validUntil, expiresAt);
      }
      isWhole = ++visited >= PART_FACTOR_MAX * PART_KEYS || isPartBoundary(key);
      return !isWhole;
    });
    // A walk also ends after many removed registers. Other replicas need not have those, so a part
    // that ends there is not cached.
    if (last === undefined || !isWhole) return { part: { count, digest, last }, visited: Infinity };
    const part = { from, last, count, digest, validFrom, validUntil };
    this.#remember(part);
    return { part, visited };
  }

  /** Replaces the parts that it overlaps. */
  #remember(part: CachedPart): void {
    const first = this.#placeOf(part.from);
    const end = firstAfter(this.#parts, ({ from }) => compareKeys(from, part.last));
    this.#parts.splice(first, end - first, part);
  }

  /** The place of the first part that ends with a key, or after it. */
  #placeOf(key: string): number {
    return firstAfter(this.#parts, ({ last }) => (compareKeys(last, key) < 0 ? -1 : 1));
  }
}
