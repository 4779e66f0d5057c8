// A slot's expiring registers, ordered by expiry, so that finding expired ones needs no full scan.
//
// Updates are lazy, because sessions extend their expiry with each request: an entry may be queued
// earlier than it expires, and is requeued when that time comes. It is never queued later.

import type { Entry } from "./register-row.ts";
import { insertSorted, UNSORTED_MAX } from "../sorted.ts";

interface Item {
  readonly at: number;
  readonly entry: Entry;
}

export class ExpiryQueue {
  readonly #sorted: Item[] = [];
  #added: Item[] = [];

  add(entry: Entry, at: number): void {
    this.#added.push({ at, entry });
    if (this.#added.length === UNSORTED_MAX) this.#sort();
  }

  /** Nothing expires before this time. */
  get next(): number {
    this.#sort();
    return this.#sorted[0]?.at ?? Infinity;
  }

  /**
   * Up to `limit` registers that have expired by `time`. They stay in the queue.
   * @param expiryOf When a register expires now. 0: it does not, and leaves the queue
   */
  expired(time: number, limit: number, expiryOf: (entry: Entry) => number): Entry[] {
    this.#sort();
    const found = new Set<Entry>();
    const staying: Item[] = [];
    let visited = 0;
    for (const { at, entry } of this.#sorted) {
      if (at > time || found.size >= limit) break;
      visited++;
      const expiresAt = found.has(entry) ? 0 : expiryOf(entry);
      if (expiresAt !== 0) staying.push({ at: expiresAt, entry });
      if (expiresAt !== 0 && expiresAt <= time) found.add(entry);
    }
    this.#sorted.splice(0, visited);
    for (const item of staying) this.add(item.entry, item.at);
    return [...found];
  }

  #sort(): void {
    if (this.#added.length === 0) return;
    insertSorted(this.#sorted, this.#added, (a, b) => a.at - b.at);
    this.#added = [];
  }
}
