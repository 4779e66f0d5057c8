// The memtable's hash index: open addressing with linear probing, by slot and key. Hash and entry
// number are adjacent, so a lookup touches one cache line.
//
// It is split into shards that grow independently. Rehashing all of it at once would stall the node
// for tens of milliseconds.

import { randomInt } from "node:crypto";
import { fnv1a } from "../../../shared/model/hash.ts";
import { type Entry, NONE } from "./register-row.ts";

const SHARD_BITS = 6;
/** The top bits of a hash select its shard. */
const SHARD_SHIFT = 32 - SHARD_BITS;
const SHARD_ENTRIES_FIRST = 4;

/** Random, to prevent hash flooding. */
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
  /** Pairs of `hash, entry + 1`; the second is 0 in a free bucket. Each size is a power of two. */
  readonly #shards = Array.from({ length: 2 ** SHARD_BITS }, () => new Uint32Array(4 * SHARD_ENTRIES_FIRST));
  readonly #entriesOfShard = new Uint32Array(2 ** SHARD_BITS);

  /** The entry that most likely has this hash. Prefetches the memory that `find` needs. */
  guess(hash: number): Entry {
    const shard = this.#shardOf(hash);
    return (shard[((hash << 1) & (shard.length - 1)) + 1] as number) - 1;
  }

  find(registers: Registers, slot: number, key: string, hash: number): Entry {
    const shard = this.#shardOf(hash);
    const mask = shard.length - 1;
    for (let bucket = (hash << 1) & mask; ; bucket = (bucket + 2) & mask) {
      const entry = (shard[bucket + 1] as number) - 1;
      if (entry === NONE) return NONE;
      if (shard[bucket] === hash && registers.slotOf(entry) === slot && registers.key(entry) === key) return entry;
    }
  }

  /** Doubles the shard first if it is half full. */
  add(hash: number, entry: Entry): void {
    const number = hash >>> SHARD_SHIFT;
    const shard = this.#shardOf(hash);
    const entries = this.#entriesOfShard[number] as number;
    this.#entriesOfShard[number] = entries + 1;
    if (4 * entries < shard.length) return placeIn(shard, hash, entry);
    const larger = new Uint32Array(2 * shard.length);
    for (let bucket = 0; bucket < shard.length; bucket += 2) {
      const old = (shard[bucket + 1] as number) - 1;
      if (old !== NONE) placeIn(larger, shard[bucket] as number, old);
    }
    placeIn(larger, hash, entry);
    this.#shards[number] = larger;
  }

  #shardOf(hash: number): Uint32Array {
    return this.#shards[hash >>> SHARD_SHIFT] as Uint32Array;
  }
}

function placeIn(shard: Uint32Array, hash: number, entry: Entry): void {
  const mask = shard.length - 1;
  let bucket = (hash << 1) & mask;
  while (shard[bucket + 1] !== 0) bucket = (bucket + 2) & mask;
  shard[bucket] = hash;
  shard[bucket + 1] = entry + 1;
}
