// The memtable's sorted index: each slot's registers in the byte order of their keys. New entries
// are merged in lazily, on the next ordered read or when many have accumulated. So a write costs
// next to nothing here, and no listing has to sort a large slot.

import { SLOTS } from "../../../shared/limits.ts";
import { compareKeys } from "../../../shared/model/record.ts";
import type { KeyRange } from "../engine.ts";
import type { Entry } from "./register-row.ts";
import { insertSorted, pageOf, UNSORTED_MAX } from "../sorted.ts";

/** The part of a memtable that is needed here. */
interface Registers {
  key(entry: Entry): string;
  /** The newest entries of a slot. */
  newest(slot: number, count: number): Entry[];
}

export class SortedIndex {
  readonly #registers: Registers;
  /** Without the newest entries of the slot: `#unsorted` says how many. */
  readonly #sorted = new Map<number, Entry[]>();
  readonly #unsorted = new Uint32Array(SLOTS);

  constructor(registers: Registers) {
    this.#registers = registers;
  }

  /** The slot has one more entry. */
  added(slot: number): void {
    const count = (this.#unsorted[slot] as number) + 1;
    this.#unsorted[slot] = count;
    if (count === UNSORTED_MAX) this.of(slot);
  }

  wiped(slot: number): void {
    this.#sorted.delete(slot);
    this.#unsorted[slot] = 0;
  }

  /** All entries of a slot. Valid until the slot gets another one. */
  of(slot: number): readonly Entry[] {
    const sorted = this.#sorted.get(slot) ?? [];
    const count = this.#unsorted[slot] as number;
    if (count === 0) return sorted;
    const registers = this.#registers;
    insertSorted(sorted, registers.newest(slot, count), (a, b) => compareKeys(registers.key(a), registers.key(b)));
    this.#sorted.set(slot, sorted);
    this.#unsorted[slot] = 0;
    return sorted;
  }

  /** Up to `limit` entries of a key range. */
  page(slot: number, range: KeyRange, limit: number): readonly Entry[] {
    return pageOf(this.of(slot), (entry) => this.#registers.key(entry), range, limit);
  }
}
