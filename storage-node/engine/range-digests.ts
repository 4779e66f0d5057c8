// The digests of a slot's parts (C13). They are made when somebody asks for them, a few at a time.
// From then on, each change of the slot's digest also changes that of one part.

import { type Digest, EMPTY_DIGEST, endsPart, entryDigest, toggle } from "../../shared/model/hash.ts";
import { PAGE_BYTES } from "../../shared/limits.ts";
import { compare, compareKeys, type Version } from "../../shared/model/record.ts";
import type { ListedEntry } from "./engine.ts";
import type { Part, PartsPage } from "./slot-summary.ts";
import { firstAfter } from "./sorted.ts";

interface PartState {
  /** Undefined until somebody asks for it. */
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

export class SlotParts {
  /** In order. The last one has no end. */
  readonly #parts: PartState[] = [{ digest: undefined, end: undefined }];

  /** A register now adds something else to the slot's digest. Undefined: nothing. */
  changed(key: string, before: Digest | undefined, after: Digest | undefined): void {
    const place = firstAfter(this.#parts, ({ end }) => (end === undefined || compareKeys(end, key) >= 0 ? 1 : -1));
    const part = this.#partAt(place);
    if ((before === undefined) !== (after === undefined) && endsPart(key)) {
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
   * The parts behind a key.
   * @param keysMax The page ends after the part in which so many keys had to be looked at.
   */
  page(after: string | undefined, keysMax: number, registers: Listed): PartsPage {
    const parts: Part[] = [];
    let looked = 0;
    let bytes = 0;
    const isBehind = (end: string | undefined): boolean =>
      end === undefined || after === undefined || compareKeys(end, after) > 0;
    const first = firstAfter(this.#parts, ({ end }) => (isBehind(end) ? 1 : -1));
    for (let place = first; parts.length === 0 || (looked < keysMax && bytes < PAGE_BYTES); place++) {
      if (!this.#partAt(place).digest) looked += this.#digest(place, registers);
      const { digest = EMPTY_DIGEST, end } = this.#partAt(place);
      if (!isBehind(end)) continue;
      parts.push({ digest, end });
      if (end === undefined) return { parts, next: undefined };
      bytes += end.length + ROW_BYTES;
    }
    return { parts, next: parts.at(-1)?.end };
  }

  /**
   * Makes the digest of a part. If more parts begin in there, the first one is made, and the rest
   * stays unknown.
   * @returns how many keys it has looked at
   */
  #digest(place: number, { list, purged }: Listed): number {
    const part = this.#partAt(place);
    const { end } = part;
    let digest = EMPTY_DIGEST;
    let looked = 0;
    for (let after = place === 0 ? undefined : this.#partAt(place - 1).end; ;) {
      const entries = list(after, LISTED_AT_ONCE);
      for (const { key, version, tombstone } of entries) {
        if (end !== undefined && compareKeys(key, end) > 0) {
          part.digest = digest;
          return looked;
        }
        looked++;
        if (tombstone && compare(version, purged) <= 0) continue;
        digest = toggle(digest, entryDigest(key, version));
        if (key === end || !endsPart(key)) continue;
        this.#parts.splice(place, 0, { digest, end: key });
        return looked;
      }
      if (entries.length < LISTED_AT_ONCE) {
        part.digest = digest;
        return looked;
      }
      after = entries.at(-1)?.key;
    }
  }

  #partAt(place: number): PartState {
    return this.#parts[place] as PartState;
  }
}
