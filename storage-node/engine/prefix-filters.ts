// Rules out the slots in which no key has a prefix, so that a scan need not search all 4,096 (N15).
//
// Each slot has a Bloom filter of the stems of its keys. A stem is a beginning that ends with a
// separator: `user:7:name` has `user:` and `user:7:`. A key has every stem of its prefixes, each
// write adds its stems, and only a rebuild clears a bit. So a filter never hides a key.
//
// Filters are only in memory, and searches pay for them. Each search of a slot whose filter is
// missing or stale earns credit, and a slot is read once the credit covers it. So building takes a
// bounded share of each listing, and a store that is never scanned has no filters.
import { isDamaged } from "../../shared/errors.ts";
import { SLOTS } from "../../shared/limits.ts";
import { partitionKeyOf } from "../../shared/model/hash.ts";
import { nextKey, ZERO } from "../../shared/model/record.ts";
import { type Engine, PASSED_MAX } from "./engine.ts";

/** The cost of building a filter is one for each register, and one for so many of their bytes. */
const BYTES_PER_COST = 256;
/** A more expensive slot gets no filter, because reading it would block other requests. */
const COST_MAX = 4_096;
/** To build this much takes about as long as one search. */
const CREDIT_PER_SEARCH = 4;
const PAGE_KEYS = 256;
/** A filter has a 32-bit word for each stem, within these bounds. All filters take at most 8 MiB. */
const WORDS_MIN = 8;
const WORDS_MAX = 512;
/** Only the first stems of a key count, which bounds the cost of a write. */
const STEMS_MAX = 16;
const BITS_PER_STEM = 3;
/** So many bits of a hash choose one of the 32 bits of a word. */
const CHOICE_BITS = 5;
const SEPARATORS = Array.from({ length: 0x80 }, (_, unit) => /[^a-z\d]/i.test(String.fromCharCode(unit)));

export interface FilteredSlots extends Pick<Engine, "counts" | "scan"> {
  /** False if the slot is known to be damaged, or has to be checked first. */
  isSound(slot: number): boolean;
}

export class PrefixFilters {
  readonly #slots: FilteredSlots;
  /** Row n has word n of each slot's filter. So a scan reads a few rows from start to end. */
  readonly #rows: Int32Array[] = [];
  /** The words of each slot's filter. 0: it has none. */
  readonly #widths = new Uint16Array(SLOTS);
  /** The new stems that each filter can take. 0: it is missing, or stale and still right. */
  readonly #capacities = new Uint16Array(SLOTS);
  #credit = 0;
  /** The last prefix, and the hash of its longest stem. */
  #prefix = "";
  #stem: number | undefined;

  constructor(slots: FilteredSlots) {
    this.#slots = slots;
  }

  /** See `Engine.mayHoldPrefix`. */
  mayHold(slot: number, prefix: string): boolean {
    if (prefix !== this.#prefix) this.#stem = stemsOf(prefix).at(-1);
    this.#prefix = prefix; // an equal string is slower to compare than the same one
    if (this.#stem === undefined) return true;
    if (!this.#slots.isSound(slot)) {
      // The search has to report the damage. The filter may also be built from a damaged page.
      this.#widths[slot] = this.#capacities[slot] = 0;
      return true;
    }
    if (this.#widths[slot] !== 0 && !this.#has(slot, this.#stem)) return false;
    if (this.#capacities[slot] !== 0) return true;
    const { keys, tombstones, bytes } = this.#slots.counts(slot);
    if (keys + tombstones === 0) return false;
    this.#buildIfAffordable(slot, keys + tombstones + bytes / BYTES_PER_COST);
    return true;
  }

  /** Call it for every value and tombstone, before a read can find it. */
  written(slot: number, key: string): void {
    if (this.#widths[slot] === 0) return;
    for (const stem of stemsOf(key)) {
      if (this.#has(slot, stem)) continue;
      this.#add(slot, stem);
      this.#capacities[slot] = Math.max(0, (this.#capacities[slot] as number) - 1);
    }
  }

  /** The slot has lost registers, so its filter may have stems that no key has. */
  removed(slot: number): void {
    this.#capacities[slot] = 0;
  }

  #buildIfAffordable(slot: number, cost: number): void {
    if (cost > COST_MAX) return;
    this.#credit = Math.min(this.#credit + CREDIT_PER_SEARCH, COST_MAX);
    if (this.#credit < cost) return;
    this.#credit -= cost;
    try {
      const stems = this.#stemsIn(slot);
      if (stems) this.#build(slot, stems);
    } catch (error) {
      if (!isDamaged(error)) throw error;
    }
  }

  /**
   * Uses `scan` and not `walk`, which verifies no checksums, and so could return a damaged key.
   * @returns undefined if it has passed too many removed registers
   */
  #stemsIn(slot: number): ReadonlySet<number> | undefined {
    const stems = new Set<number>();
    for (let from = "", passed = 0; passed < PASSED_MAX;) {
      const page = this.#slots.scan(slot, { from, leavesOut: ZERO }, PAGE_KEYS);
      for (const { key } of page.entries) for (const stem of stemsOf(key)) stems.add(stem);
      passed += page.passed;
      this.#credit -= page.passed;
      if (page.next === undefined) return stems;
      from = nextKey(page.next);
    }
    return undefined;
  }

  #build(slot: number, stems: ReadonlySet<number>): void {
    const width = Math.min(Math.max(2 ** Math.ceil(Math.log2(stems.size)), WORDS_MIN), WORDS_MAX);
    for (let word = 0; word < width; word++) (this.#rows[word] ??= new Int32Array(SLOTS))[slot] = 0;
    this.#widths[slot] = this.#capacities[slot] = width;
    for (const stem of stems) this.#add(slot, stem);
  }

  #has(slot: number, stem: number): boolean {
    return (bitsOf(stem) & ~(this.#rowOf(slot, stem)[slot] as number)) === 0;
  }

  #add(slot: number, stem: number): void {
    (this.#rowOf(slot, stem)[slot] as number) |= bitsOf(stem);
  }

  #rowOf(slot: number, stem: number): Int32Array {
    const word = (stem >>> (BITS_PER_STEM * CHOICE_BITS)) & ((this.#widths[slot] as number) - 1);
    return this.#rows[word] as Int32Array;
  }
}

/**
 * Their hashes, the shortest first. A sort key has no stems: a prefix that reaches into it is only
 * searched in one slot.
 */
function stemsOf(key: string): number[] {
  const text = partitionKeyOf(key) ?? key;
  const stems: number[] = [];
  let hash = 1;
  for (let index = 0; index < text.length && stems.length < STEMS_MAX; index++) {
    const unit = text.charCodeAt(index);
    hash = Math.imul(hash ^ unit, 0x9e_37_79_b1);
    hash ^= hash >>> 15;
    if (SEPARATORS[unit] === true) stems.push(hash);
  }
  return stems;
}

/** A shift uses only the lowest five bits of its distance. */
function bitsOf(stem: number): number {
  return (1 << stem) | (1 << (stem >>> CHOICE_BITS)) | (1 << (stem >>> (2 * CHOICE_BITS)));
}
