// A map from a key to a set of values. Most keys have one value, and a Set for it would more than
// double the memory of its key.

/** A value must not be a Set itself. */
export class MultiMap<Value extends object> {
  readonly #values = new Map<string, Value | Set<Value>>();

  get(key: string): Iterable<Value> {
    const known = this.#values.get(key);
    if (known === undefined) return [];
    return known instanceof Set ? known : [known];
  }

  add(key: string, value: Value): void {
    const known = this.#values.get(key);
    if (known instanceof Set) known.add(value);
    else this.#values.set(key, known ? new Set([known, value]) : value);
  }

  delete(key: string, value: Value): void {
    const known = this.#values.get(key);
    const wasLast = known instanceof Set ? known.delete(value) && known.size === 0 : known === value;
    if (wasLast) this.#values.delete(key);
  }
}
