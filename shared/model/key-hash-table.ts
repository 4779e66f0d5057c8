// A compact open-addressing map from keys to numbers. It stores a 64-bit hash instead of the key,
// 12 bytes per bucket, so ten million keys fit into 200 MB. The chance of a collision among them is
// 1 in 300,000.
import { hash32 } from "./hash.ts";

const SEEDS = [0x51ed270b, 0x2545f491] as const;
const INITIAL_BUCKETS = 1_024;
const LOAD_MAX = 0.75;

export class KeyTable {
  #first = new Uint32Array(INITIAL_BUCKETS);
  #second = new Uint32Array(INITIAL_BUCKETS);
  #numbers = new Uint32Array(INITIAL_BUCKETS);
  #used = 0;

  /** 0 if the key is not there. */
  get(key: string): number {
    return this.#numbers[this.#bucketOf(hash32(key, SEEDS[0]), hash32(key, SEEDS[1]))] ?? 0;
  }

  /** @param number 0 to 2³² - 1 */
  set(key: string, number: number): void {
    if (this.#used >= this.#first.length * LOAD_MAX) this.#grow();
    this.#put(hash32(key, SEEDS[0]), hash32(key, SEEDS[1]), number);
  }

  #put(first: number, second: number, number: number): void {
    const bucket = this.#bucketOf(first, second);
    if (this.#first[bucket] === 0 && this.#second[bucket] === 0) this.#used++;
    this.#first[bucket] = first;
    this.#second[bucket] = second;
    this.#numbers[bucket] = number;
  }

  /** Linear probing: the key's bucket, or a free one. */
  #bucketOf(first: number, second: number): number {
    const mask = this.#first.length - 1;
    let bucket = first & mask;
    while (this.#first[bucket] !== first || this.#second[bucket] !== second) {
      if (this.#first[bucket] === 0 && this.#second[bucket] === 0) break;
      bucket = (bucket + 1) & mask;
    }
    return bucket;
  }

  #grow(): void {
    const [firsts, seconds, numbers] = [this.#first, this.#second, this.#numbers];
    this.#first = new Uint32Array(firsts.length * 2);
    this.#second = new Uint32Array(firsts.length * 2);
    this.#numbers = new Uint32Array(firsts.length * 2);
    this.#used = 0;
    firsts.forEach((first, bucket) => {
      const second = seconds[bucket] ?? 0;
      if (first !== 0 || second !== 0) this.#put(first, second, numbers[bucket] ?? 0);
    });
  }
}
