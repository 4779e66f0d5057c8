// Remembers in which slots the table has no key of a range (Q5). An unsorted scan searches every
// slot for its prefix, and for a small collection nearly all of those reads find nothing.
import { SLOTS } from "../../shared/limits.ts";
import type { KeyRange } from "./engine.ts";

/** Each takes a byte per slot. */
const RANGES_MAX = 256;

interface Tracked {
  readonly to: string | undefined;
  /** By slot: 1 if a read has found nothing. */
  readonly empty: Uint8Array;
}

export class EmptyRanges {
  /** By the start of the range. */
  readonly #tracked = new Map<string, Tracked>();

  /** False if that is unknown. The range is tracked from now on. */
  isEmpty(slot: number, range: KeyRange): boolean {
    const empty = this.#slotsOf(range);
    if (empty) return empty[slot] === 1;
    if (this.#tracked.size >= RANGES_MAX) this.clear();
    this.#tracked.set(range.from, { to: range.to, empty: new Uint8Array(SLOTS) });
    return false;
  }

  foundEmpty(slot: number, range: KeyRange): void {
    const empty = this.#slotsOf(range);
    if (empty) empty[slot] = 1;
  }

  clear(): void {
    this.#tracked.clear();
  }

  #slotsOf({ from, to }: KeyRange): Uint8Array | undefined {
    const tracked = this.#tracked.get(from);
    return tracked?.to === to ? tracked?.empty : undefined;
  }
}
