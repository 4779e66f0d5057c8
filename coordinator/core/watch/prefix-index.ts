// Finds the watched prefixes of a key, in a time that does not grow with their number.
//
// A key needs one lookup for each length that a prefix has. A prefix with a `~` is measured from
// there, so the heads of all streams, `<name>~head`, cost one lookup however long their names are.

export class PrefixIndex<Item> {
  readonly #items = new Map<string, Set<Item>>();
  /** How many prefixes without a `~` have each length. */
  readonly #lengths = new Map<number, number>();
  /** The same for the others, by their length from the first `~` on. */
  readonly #tails = new Map<number, number>();

  /** The number of distinct prefixes. */
  get size(): number {
    return this.#items.size;
  }

  get(prefix: string): ReadonlySet<Item> | undefined {
    return this.#items.get(prefix);
  }

  add(prefix: string, item: Item): void {
    const known = this.#items.get(prefix);
    if (known) return void known.add(item);
    this.#items.set(prefix, new Set<Item>().add(item));
    this.#count(prefix, 1);
  }

  delete(prefix: string, item: Item): void {
    const known = this.#items.get(prefix);
    if (known?.delete(item) !== true || known.size > 0) return;
    this.#items.delete(prefix);
    this.#count(prefix, -1);
  }

  /** The prefixes in the index with which the key begins. */
  prefixesOf(key: string): string[] {
    const found: string[] = [];
    const tilde = key.indexOf("~");
    const plainLength = tilde < 0 ? key.length : tilde;
    for (const length of this.#lengths.keys()) if (length <= plainLength) this.#find(key, length, found);
    if (tilde < 0) return found;
    for (const tail of this.#tails.keys()) if (tilde + tail <= key.length) this.#find(key, tilde + tail, found);
    return found;
  }

  #find(key: string, length: number, found: string[]): void {
    const prefix = key.slice(0, length);
    if (this.#items.has(prefix)) found.push(prefix);
  }

  #count(prefix: string, change: 1 | -1): void {
    const tilde = prefix.indexOf("~");
    const counts = tilde < 0 ? this.#lengths : this.#tails;
    const length = prefix.length - Math.max(0, tilde);
    const count = (counts.get(length) ?? 0) + change;
    if (count === 0) counts.delete(length);
    else counts.set(length, count);
  }
}
