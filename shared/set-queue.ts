// A FIFO queue without duplicates, from which any item can be deleted in constant time.
//
// A plain Set is not enough: each new iterator walks over the holes that deleted items have left at
// its start, so emptying a Set from the front takes quadratic time.

export class SetQueue<Item> {
  readonly #items = new Set<Item>();
  /** Stands before the first item. */
  #front: Iterator<Item, undefined> | undefined;

  get size(): number {
    return this.#items.size;
  }

  has(item: Item): boolean {
    return this.#items.has(item);
  }

  /** An item that is queued already keeps its place. */
  add(item: Item): void {
    this.#items.add(item);
  }

  delete(item: Item): boolean {
    const wasQueued = this.#items.delete(item);
    // An idle iterator would keep every table that the Set has outgrown.
    if (this.#items.size === 0) this.#front = undefined;
    return wasQueued;
  }

  shift(): Item | undefined {
    if (this.#items.size === 0) return undefined;
    const item = (this.#front ??= this.#items.values()).next().value as Item;
    this.delete(item);
    return item;
  }
}
