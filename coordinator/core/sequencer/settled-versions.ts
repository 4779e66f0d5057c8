// Tracks the version up to which every write of this epoch is settled: a quorum has it, it
// had no effect, or a newer write of its key is settled (W2).
//
// Writes that begin between two calls of `upTo` form a group, which counts those that are still
// open. So a write costs two additions, however many are in flight.

/** Held by a write from its first sending until it is settled. */
export interface WriteGroup {
  /** Number of the last version that was issued before the group began. */
  readonly after: number;
  open: number;
}

export class SettledVersions {
  #current: WriteGroup = { after: 0, open: 0 };
  /** Earlier groups that have or had open writes. */
  readonly #older: WriteGroup[] = [];

  /**
   * A write is sent, in the event loop iteration in which it got its version. Pass the group to
   * `settled`.
   */
  began(): WriteGroup {
    this.#current.open++;
    return this.#current;
  }

  settled(group: WriteGroup): void {
    group.open--;
  }

  /**
   * The number of the highest version that is settled along with all before it.
   * @param issued The last one that was issued
   */
  upTo(issued: number): number {
    if (this.#current.open > 0) this.#older.push(this.#current);
    this.#current = { after: issued, open: 0 };
    while (this.#older[0]?.open === 0) this.#older.shift();
    return this.#older[0]?.after ?? issued;
  }
}
