// Finds the registers of a memtable by the hash of slot and key. Hash and entry number stand side
// by side, so that a lookup touches one cache line here.
//
// It has parts that grow one at a time. So it is never copied as a whole, which would stop the node
// for tens of milliseconds.

import { randomInt } from "node:crypto";
import { fnv1a } from "../../../shared/model/hash.ts";
import { type Entry, NONE } from "./register-row.ts";

const PART_BITS = 6;
/** The first bits of a hash choose its part. */
const PART_SHIFT = 32 - PART_BITS;
const PART_ENTRIES_FIRST = 4;

/** Random, so that nobody can choose keys that collide. */
const SALT = randomInt(2 ** 32);

/** The part of a memtable that is needed here. */
interface Registers {
  slotOf(entry: Entry): number;
  key(entry: Entry): string;
}

export function hashOf(slot: number, key: string): number {
  return fnv1a(key, SALT ^ slot);
}

export class KeyIndex {
  /**
   * Each part has pairs of `hash, entry + 1`. The second is 0 in a free place. The size is a power
   * of two.
   */
  readonly #parts = Array.from({ length: 2 ** PART_BITS }, () => new Uint32Array(4 * PART_ENTRIES_FIRST));
  readonly #entriesOfPart = new Uint32Array(2 ** PART_BITS);

  /** The entry that is most likely to have this hash. Loads the memory that `find` needs. */
  guess(hash: number): Entry {
    const part = this.#partOf(hash);
    return (part[((hash << 1) & (part.length - 1)) + 1] as number) - 1;
  }

  find(registers: Registers, slot: number, key: string, hash: number): Entry {
    const part = this.#partOf(hash);
    const mask = part.length - 1;
    for (let place = (hash << 1) & mask; ; place = (place + 2) & mask) {
      const entry = (part[place + 1] as number) - 1;
      if (entry === NONE) return NONE;
      if (part[place] === hash && registers.slotOf(entry) === slot && registers.key(entry) === key) return entry;
    }
  }

  /** Doubles the part first if it is half full. */
  add(hash: number, entry: Entry): void {
    const number = hash >>> PART_SHIFT;
    const part = this.#partOf(hash);
    const entries = this.#entriesOfPart[number] as number;
    this.#entriesOfPart[number] = entries + 1;
    if (4 * entries < part.length) return placeIn(part, hash, entry);
    const larger = new Uint32Array(2 * part.length);
    for (let place = 0; place < part.length; place += 2) {
      const old = (part[place + 1] as number) - 1;
      if (old !== NONE) placeIn(larger, part[place] as number, old);
    }
    placeIn(larger, hash, entry);
    this.#parts[number] = larger;
  }

  #partOf(hash: number): Uint32Array {
    return this.#parts[hash >>> PART_SHIFT] as Uint32Array;
  }
}

function placeIn(part: Uint32Array, hash: number, entry: Entry): void {
  const mask = part.length - 1;
  let place = (hash << 1) & mask;
  while (part[place + 1] !== 0) place = (place + 2) & mask;
  part[place] = hash;
  part[place + 1] = entry + 1;
}
