// Digests of a slot's key ranges, called parts, for anti-entropy (C13). They are computed lazily, a
// few at a time, and from then on updated incrementally with the slot's digest.

import { type Digest, EMPTY_DIGEST, isPartBoundary, entryDigest, toggle } from "../../shared/model/hash.ts";
import { PAGE_BYTES } from "../../shared/limits.ts";
import { compare, compareKeys, type Version } from "../../shared/model/record.ts";
import type { ListedEntry } from "./engine.ts";
import type { Part, PartsPage } from "./slot-summary.ts";
import { firstAfter } from "./sorted.ts";

interface PartState {
  /** Undefined until it is first requested. */
  digest: Digest | undefined;
  readonly end: string | undefined;
}

/** The registers of the slot. */
export interface Listed {
  readonly list: (after: string | undefined, limit: number) => readonly ListedEntry[];
  /** Tombstones up to this version are in no digest. */
  readonly purged: Version;
}

/** Registers that are listed at once. */
const LISTED_AT_ONCE = 256;
/** What a part adds to a page, beside its last key. */
const ROW_BYTES = 32;

export class RangeDigests {
  /** In order. The last one has no end. */
  readonly #parts: PartState[] = [{ digest: undefined, end: undefined }];

  /** Updates a register's contribution to the digest. Undefined: it contributes nothing. */
  changed(key: string, before: Digest | undefined, after: Digest | undefined): void {
    const place = firstAfter(this.#parts, ({ end }) => (end === undefined || compareKeys(end, key) >= 0 ? 1 : -1));
    const part = this.#partAt(place);
    if ((before === undefined) !== (after === undefined) && isPartBoundary(key)) {
      // One part becomes two, or two become one.
      const isKnown = part.end === key;
      if (after && !isKnown) this.#parts.splice(place, 0, { digest: undefined, end: key });
      if (!after && isKnown) this.#parts.splice(place, 1);
      this.#partAt(after && !isKnown ? place + 1 : place).digest = undefined;
      return;
    }
    if (!part.digest) return;
    if (before) part.digest = toggle(part.digest, before);
    if (after) part.digest = toggle(part.digest, after);
  }

  /**
   * The parts after a key.
   * @param keysMax The page ends after the part in which this many keys have been read.
   */
  page(after: string | undefined, keysMax: number, registers: Listed): PartsPage {
    const parts: Part[] = [];
    let visited = 0;
    let bytes = 0;
    const isPastCursor = (end: string | undefined): boolean =>
      end === undefined || after === undefined || compareKeys(end, after) > 0;
    const first = firstAfter(this.#parts, ({ end }) => (isPastCursor(end) ? 1 : -1));
    for (let place = first; parts.length === 0 || (visited < keysMax && bytes < PAGE_BYTES); place++) {
      if (!this.#partAt(place).digest) visited += this.#digest(place, registers);
      const { digest = EMPTY_DIGEST, end } = this.#partAt(place);
      if (!isPastCursor(end)) continue;
      parts.push({ digest, end });
      if (end === undefined) return { parts, next: undefined };
      bytes += end.length + ROW_BYTES;
    }
    return { parts, next: parts.at(-1)?.end };
  }

  /**
   * Computes the digest of a part. If it finds a boundary inside, it splits the part there and
   * leaves the rest unknown.
   * @returns the number of keys read
   */
  #digest(place: number, { list, purged }: Listed): number {
    const part = this.#partAt(place);
    const { end } = part;
    let digest = EMPTY_DIGEST;
    let visited = 0;
    for (let after = place === 0 ? undefined : this.#partAt(place - 1).end; ;) {
      const entries = list(after, LISTED_AT_ONCE);
      for (const { key, version, tombstone } of entries) {
        if (end !== undefined && compareKeys(key, end) > 0) {
          part.digest = digest;
          return visited;
        }
        visited++;
        if (tombstone && compare(version, purged) <= 0) continue;
        digest = toggle(digest, entryDigest(key, version));
        if (key === end || !isPartBoundary(key)) continue;
        this.#parts.splice(place, 0, { digest, end: key });
        return visited;
      }
      if (entries.length < LISTED_AT_ONCE) {
        part.digest = digest;
        return visited;
      }
      after = entries.at(-1)?.key;
    }
  }

  #partAt(place: number): PartState {
    return this.#parts[place] as PartState;
  }
}
