// A map from keys to numbers that needs 12 bytes for each place and not the keys themselves: it
// knows a key by 64 bits of hash. So ten million keys fit into 200 MB. That two of them have the
// same hash is as likely as one in 300,000.
import { hash32 } from "./hash.ts";

const SEEDS = [0x51ed270b, 0x2545f491] as const;
const FIRST_PLACES = 1_024;
const LOAD_MAX = 0.75;

export class KeyTable {
  #first = new Uint32Array(FIRST_PLACES);
  #second = new Uint32Array(FIRST_PLACES);
  #numbers = new Uint32Array(FIRST_PLACES);
  #used = 0;

  /** 0 if the key is not there. */
  get(key: string): number {
    return this.#numbers[this.#placeOf(hash32(key, SEEDS[0]), hash32(key, SEEDS[1]))] ?? 0;
  }

  /** @param number 0 to 2³² - 1 */
  set(key: string, number: number): void {
    if (this.#used >= this.#first.length * LOAD_MAX) this.#grow();
    this.#put(hash32(key, SEEDS[0]), hash32(key, SEEDS[1]), number);
  }

  #put(first: number, second: number, number: number): void {
    const place = this.#placeOf(first, second);
    if (this.#first[place] === 0 && this.#second[place] === 0) this.#used++;
    this.#first[place] = first;
    this.#second[place] = second;
    this.#numbers[place] = number;
  }

  /** Where the key is, or a free place. */
  #placeOf(first: number, second: number): number {
    const mask = this.#first.length - 1;
    let place = first & mask;
    while (this.#first[place] !== first || this.#second[place] !== second) {
      if (this.#first[place] === 0 && this.#second[place] === 0) break;
      place = (place + 1) & mask;
    }
    return place;
  }

  #grow(): void {
    const [firsts, seconds, numbers] = [this.#first, this.#second, this.#numbers];
    this.#first = new Uint32Array(firsts.length * 2);
    this.#second = new Uint32Array(firsts.length * 2);
    this.#numbers = new Uint32Array(firsts.length * 2);
    this.#used = 0;
    firsts.forEach((first, place) => {
      const second = seconds[place] ?? 0;
      if (first !== 0 || second !== 0) this.#put(first, second, numbers[place] ?? 0);
    });
  }
}
