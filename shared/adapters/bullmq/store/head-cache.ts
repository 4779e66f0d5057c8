// Caches the head of a sorted job list: the waiting jobs, or the delayed ones.
//
// It is loaded by a scan, and then updated from commits. It may be stale: a claim validates the
// job's record, so a stale entry only costs a retry.

import { partitionPoint } from "../../../binary-search.ts";

const PAGE_KEYS = 1_000;
const KEYS_MAX = 10 * PAGE_KEYS;
/** Below this size, the cache refills in the background. */
const KEYS_MIN = PAGE_KEYS / 4;

export class HeadCache {
  readonly #read: (limit: number) => Promise<readonly string[]>;
  #keys: string[] = [];
  /** The index of the head. Keys before it have been removed. */
  #start = 0;
  /** Whether `#keys` reaches the end of the list. Undefined: not loaded. */
  #isComplete: boolean | undefined;
  #reading: Promise<void> | undefined;
  /** Changes that arrive during a load, to be replayed on its result. */
  #deferred: (() => void)[] = [];

  /** @param read Returns the first keys, in order. */
  constructor(read: (limit: number) => Promise<readonly string[]>) {
    this.#read = read;
  }

  /** Refills the cache if it is low. Waits only if it has fewer than `wanted` keys. */
  async load(wanted = 1): Promise<void> {
    const cached = this.size;
    if (this.#isComplete === true || (this.#isComplete === false && cached >= KEYS_MIN)) return;
    this.#reading ??= this.#load();
    if (this.#isComplete === undefined || cached < wanted) await this.#reading;
    else this.#reading.catch(() => {}); // the next load tries again
  }

  /** Reads the keys again, if it has any loaded. A restore changes them without a commit. */
  async reload(): Promise<void> {
    if (this.#isComplete !== undefined) await (this.#reading ??= this.#load());
  }

  invalidate(): void {
    this.#keys = [];
    this.#start = 0;
    this.#isComplete = undefined;
  }

  /** Call `load` first. */
  *[Symbol.iterator](): Generator<string, void, undefined> {
    for (let at = this.#start; at < this.#keys.length; at++) yield this.#keys[at] as string;
  }

  /** How many keys are cached. The list may be longer. */
  get size(): number {
    return this.#keys.length - this.#start;
  }

  get first(): string | undefined {
    return this.#keys[this.#start];
  }

  slice(from: number, to: number): readonly string[] {
    return this.#keys.slice(this.#start + from, this.#start + to);
  }

  add(key: string): void {
    if (this.#reading) this.#deferred.push(() => this.add(key));
    const last = this.#keys.at(-1);
    if (this.#isComplete !== true && (last === undefined || key > last)) return;
    const at = this.#find(key);
    if (this.#keys[at] !== key) this.#keys.splice(at, 0, key);
    if (this.size <= KEYS_MAX) return;
    this.#keys = this.#keys.slice(this.#start, this.#start + KEYS_MAX / 2);
    this.#start = 0;
    this.#isComplete = false;
  }

  remove(key: string): void {
    if (this.#reading) this.#deferred.push(() => this.remove(key));
    const at = this.#find(key);
    if (this.#keys[at] !== key) return;
    if (at > this.#start) this.#keys.splice(at, 1);
    else if (++this.#start === PAGE_KEYS) {
      this.#keys = this.#keys.slice(this.#start);
      this.#start = 0;
    }
  }

  async #load(): Promise<void> {
    let keys: readonly string[];
    try {
      keys = await this.#read(PAGE_KEYS);
    } finally {
      this.#reading = undefined;
    }
    this.#keys = [...keys];
    this.#start = 0;
    this.#isComplete = keys.length < PAGE_KEYS;
    const changes = this.#deferred;
    this.#deferred = [];
    for (const change of changes) change();
  }

  /** The key's index, or its insertion point. */
  #find(key: string): number {
    return partitionPoint(this.#keys, (other) => other < key, this.#start);
  }
}
