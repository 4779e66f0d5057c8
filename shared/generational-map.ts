// A Map for short-lived entries, such as operations in flight.
//
// An ordinary Map slows down garbage collection: V8 keeps a Map's old tables linked to the new one,
// so short-lived entries survive and are promoted to the old generation. Each collection then takes
// several times as long. This class periodically starts a new Map and drops the old one.

const GENERATION_SIZE = 256;

export class GenerationalMap<Key, Value> {
  #young = new Map<Key, Value>();
  #old = new Map<Key, Value>();
  #inserted = 0;
  readonly #generationSize: number;

  /**
   * @param generationSize Insertions per Map. Should be fewer than between two garbage collections.
   */
  constructor(generationSize: number = GENERATION_SIZE) {
    this.#generationSize = generationSize;
  }

  get size(): number {
    return this.#young.size + this.#old.size;
  }

  get(key: Key): Value | undefined {
    return this.#young.get(key) ?? this.#old.get(key);
  }

  has(key: Key): boolean {
    return this.#young.has(key) || this.#old.has(key);
  }

  set(key: Key, value: Value): void {
    if (this.#old.size > 0 && this.#old.has(key)) {
      this.#old.set(key, value);
      return;
    }
    this.#young.set(key, value);
    // Moving all entries costs as much as inserting them, so it must not happen more often.
    if (++this.#inserted >= this.#generationSize && this.#inserted >= this.size) this.#rotate();
  }

  delete(key: Key): boolean {
    return this.#young.delete(key) || this.#old.delete(key);
  }

  /** Roughly from old to new. */
  *values(): Generator<Value, void, undefined> {
    for (const [, value] of this.entries()) yield value;
  }

  /** In the same order as `values`. */
  *entries(): Generator<[Key, Value], void, undefined> {
    yield* this.#old.entries();
    yield* this.#young.entries();
  }

  #rotate(): void {
    const left = this.#old;
    this.#old = this.#young;
    this.#young = new Map(left);
    this.#inserted = 0;
  }
}
