// Digests of a slot's key ranges, called parts, for anti-entropy (C13). They are computed lazily, a
// few at a time, and from then on updated incrementally with the slot's digest.

import { partitionPoint } from "../../shared/binary-search.ts";
import { type Digest, EMPTY_DIGEST, isPartBoundary, entryDigest, toggle } from "../../shared/model/hash.ts";
import { PAGE_BYTES } from "../../shared/limits.ts";
import { compare, compareKeys, nextKey, type Version, ZERO } from "../../shared/model/record.ts";
import { PASSED_MAX, type ScannedPage, type ScanRange } from "./engine.ts";
import type { Part, PartsPage } from "./slot-summary.ts";

interface PartState {
  /** Undefined until it is first requested. */
  digest: Digest | undefined;
  /** Set while the digest only covers the keys up to this one. */
  readUpTo: string | undefined;
  readonly end: string | undefined;
}

/** What one page has read. */
interface Effort {
  keys: number;
  /** See `ScannedPage`. */
  passed: number;
}

/** The registers of the slot. */
export interface Listed {
  readonly scan: (range: ScanRange, limit: number) => ScannedPage;
  /** Tombstones up to this version are in no digest. */
  readonly purged: Version;
}

/** Registers that are listed at once. */
const LISTED_AT_ONCE = 256;
/** What a part adds to a page, beside its last key. */
const ROW_BYTES = 32;

export class RangeDigests {
  /** In order. The last one has no end. */
  readonly #parts: PartState[] = [unread(undefined)];

  /** Updates a register's contribution to the digest. Undefined: it contributes nothing. */
  changed(key: string, before: Digest | undefined, after: Digest | undefined): void {
    const place = partitionPoint(this.#parts, ({ end }) => end !== undefined && compareKeys(end, key) < 0);
    const part = this.#partAt(place);
    if ((before === undefined) !== (after === undefined) && isPartBoundary(key)) {
      // One part becomes two, or two become one.
      const isKnown = part.end === key;
      if (after && !isKnown) this.#parts.splice(place, 0, unread(key));
      if (!after && isKnown) this.#parts.splice(place, 1);
      const rest = after && !isKnown ? place + 1 : place;
      this.#parts[rest] = unread(this.#partAt(rest).end);
      return;
    }
    if (!part.digest || (part.readUpTo !== undefined && compareKeys(key, part.readUpTo) > 0)) return;
    if (before) part.digest = toggle(part.digest, before);
    if (after) part.digest = toggle(part.digest, after);
  }

  /**
   * The parts after a key.
   * @param keysMax The page ends after the part in which this many keys have been read. Among many
   *   removed registers it ends within a part, and the next page resumes there.
   */
  page(after: string | undefined, keysMax: number, registers: Listed): PartsPage {
    const parts: Part[] = [];
    const effort = { keys: 0, passed: 0 };
    let bytes = 0;
    const isPastCursor = (end: string | undefined): boolean =>
      end === undefined || after === undefined || compareKeys(end, after) > 0;
    const first = partitionPoint(this.#parts, ({ end }) => !isPastCursor(end));
    for (let place = first; parts.length === 0 || (effort.keys < keysMax && bytes < PAGE_BYTES); place++) {
      if (!this.#complete(place, registers, effort)) break;
      const { digest = EMPTY_DIGEST, end } = this.#partAt(place);
      if (!isPastCursor(end)) continue;
      parts.push({ digest, end });
      if (end === undefined) return { parts, next: undefined };
      bytes += end.length + ROW_BYTES;
    }
    return { parts, next: parts.at(-1)?.end ?? after ?? "" };
  }

  /**
   * Computes the digest of a part. If it finds a boundary inside, it splits the part there and
   * leaves the rest unknown.
   * @returns false if it has stopped early
   */
  #complete(place: number, { scan, purged }: Listed, effort: Effort): boolean {
    const part = this.#partAt(place);
    const { end } = part;
    const to = end === undefined ? undefined : nextKey(end);
    while (!part.digest || part.readUpTo !== undefined) {
      if (effort.passed >= PASSED_MAX) return false;
      const after = part.readUpTo ?? this.#parts[place - 1]?.end;
      const from = after === undefined ? "" : nextKey(after);
      const { entries, passed, next } = scan({ from, to, leavesOut: ZERO }, LISTED_AT_ONCE);
      effort.passed += passed;
      let digest = part.digest ?? EMPTY_DIGEST;
      for (const { key, version, tombstone } of entries) {
        effort.keys++;
        if (tombstone && compare(version, purged) <= 0) continue;
        digest = toggle(digest, entryDigest(key, version));
        if (key === end || !isPartBoundary(key)) continue;
        this.#parts.splice(place, 1, { digest, readUpTo: undefined, end: key }, unread(end));
        return true;
      }
      part.digest = digest;
      part.readUpTo = next;
    }
    return true;
  }

  #partAt(place: number): PartState {
    return this.#parts[place] as PartState;
  }
}

function unread(end: string | undefined): PartState {
  return { digest: undefined, readUpTo: undefined, end };
}
