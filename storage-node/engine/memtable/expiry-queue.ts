// The registers of a slot that expire. So finding the expired ones needs no look at the others.
//
// Sessions get a later expiry with each request. That changes nothing here: a register may stand
// earlier than it expires, and moves when its time has come. It never stands later.

import type { Entry } from "./register-row.ts";
import { insertSorted, UNSORTED_MAX } from "../sorted.ts";

interface Place {
  readonly at: number;
  readonly entry: Entry;
}

export class ExpiryQueue {
  readonly #sorted: Place[] = [];
  #added: Place[] = [];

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
    const staying: Place[] = [];
    let looked = 0;
    for (const { at, entry } of this.#sorted) {
      if (at > time || found.size >= limit) break;
      looked++;
      const expiresAt = found.has(entry) ? 0 : expiryOf(entry);
      if (expiresAt !== 0) staying.push({ at: expiresAt, entry });
      if (expiresAt !== 0 && expiresAt <= time) found.add(entry);
    }
    this.#sorted.splice(0, looked);
    for (const place of staying) this.add(place.entry, place.at);
    return [...found];
  }

  #sort(): void {
    if (this.#added.length === 0) return;
    insertSorted(this.#sorted, this.#added, (a, b) => a.at - b.at);
    this.#added = [];
  }
}
