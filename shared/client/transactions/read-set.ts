// The keys that one run of a transaction has read, and that its commit validates. Each is read once,
// so the run sees one value of it. Scans have their own checks, in range-reads.ts.
import { ATOMIC_CHECKED_KEYS_MAX } from "../../limits.ts";
import type { Entry } from "../values/entry.ts";

/** Guesses must not take a commit past its limit, and adapters add checks of their own. */
const READS_WITH_GUESSES_MAX = ATOMIC_CHECKED_KEYS_MAX / 2;

type Read = Promise<Entry | null>;

export class ReadSet {
  readonly #reads = new Map<string, Read>();
  /** The keys that were only guessed. */
  #guessed: Set<string> | undefined;
  /** The keys that were assumed, and not read. */
  #assumed: Set<string> | undefined;

  get byKey(): ReadonlyMap<string, Read> {
    return this.#reads;
  }

  /** How many keys the commit must check. It may drop the guesses. */
  get requiredCount(): number {
    return this.#reads.size - (this.#guessed?.size ?? 0);
  }

  /** @param fetch Only called for a key that is new. */
  read(key: string, fetch: () => Read): Read {
    const read = this.#reads.get(key) ?? fetch();
    this.#reads.set(key, read);
    this.#guessed?.delete(key);
    return read;
  }

  /** Marks what `get` reads as a guess, unless the run already relies on that key. */
  guess(key: string, get: () => Read): Read {
    const guessed = (this.#guessed ??= new Set());
    const isGuess = guessed.has(key) || !this.#reads.has(key);
    const read = get();
    if (isGuess) guessed.add(key);
    return read;
  }

  /** Stands in for a read that has not been made. */
  assume(key: string, entry: Entry | null): void {
    if (this.#reads.has(key)) return;
    this.#reads.set(key, Promise.resolve(entry));
    (this.#assumed ??= new Set()).add(key);
  }

  isAssumed(key: string): boolean {
    return this.#assumed?.has(key) === true;
  }

  drop(key: string): void {
    this.#reads.delete(key);
  }

  dropExcessGuesses(): void {
    for (const key of this.#guessed ?? []) if (this.#reads.size > READS_WITH_GUESSES_MAX) this.drop(key);
  }
}
