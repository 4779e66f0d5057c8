// Queries of the table's index of tombstones and expiries (format.ts). Without it, finding them
// would scan the whole slot. Its pages come from LMDB or from our own reader.

import { SLOTS } from "../../../shared/limits.ts";
import { AT_ANY_TIME, indexKey, slotKey, tableKeyAfter } from "./format.ts";
import { TABLE_PAGE_MAX } from "./table.ts";

/** Up to `limit` entries of the index, from `start` to before `end`. */
type IndexPage = (start: Buffer, end: Buffer, limit: number) => Buffer[];

/** A key with a tombstone or an expiry, and its entry in the index. */
export interface RemovableKey {
  readonly key: string;
  readonly place: Buffer;
}

export class RemovableIndex {
  readonly #page: IndexPage;
  /** The index has no entries of the slots in this range, but some of the slot `until`. */
  #gap: { readonly from: number; readonly until: number } | undefined;

  constructor(page: IndexPage) {
    this.#page = page;
  }

  /** The same as `Table.keys`, but only those with a tombstone. */
  tombstones(slot: number, after: Buffer | undefined): (readonly [key: Buffer, removableFrom: number])[] {
    const start = indexKey(after ? tableKeyAfter(after) : slotKey(slot), AT_ANY_TIME);
    const places = this.#page(start, indexKey(slotKey(slot), AT_ANY_TIME + 1), TABLE_PAGE_MAX);
    return places.map((place) => [Buffer.concat([place.subarray(0, 2), place.subarray(8)]), AT_ANY_TIME]);
  }

  /**
   * Keys whose values have expired by `time`, the oldest first. At most TABLE_PAGE_MAX.
   * @param from The place of the first one. Default: that of the oldest
   */
  expired(slot: number, time: number, from = indexKey(slotKey(slot), AT_ANY_TIME + 1)): RemovableKey[] {
    const places = this.#page(from, indexKey(slotKey(slot), Math.floor(time) + 1), TABLE_PAGE_MAX);
    return places.map((place) => ({ key: place.toString("utf8", 8), place }));
  }

  /**
   * Whether a slot has tombstones or expiries. Each new leader asks all slots in order, and most
   * have none. So one lookup answers for all slots up to the next entry.
   */
  hasRemovable(slot: number): boolean {
    if (!this.#gap || slot < this.#gap.from || slot > this.#gap.until) {
      const [next] = this.#page(slotKey(slot), slotKey(SLOTS), 1);
      this.#gap = { from: slot, until: next ? next.readUInt16BE(0) : SLOTS };
    }
    return slot === this.#gap.until;
  }

  /** When the next value expires after `time`. Infinity: none does. */
  nextExpiry(slot: number, time: number): number {
    const [key] = this.#page(indexKey(slotKey(slot), Math.floor(time) + 1), slotKey(slot + 1), 1);
    return key ? key.readUIntBE(2, 6) : Infinity;
  }

  /** Call it after each transaction. */
  changed(): void {
    this.#gap = undefined;
  }
}
