// The beginning of a list of keys, as this process knows it: the waiting jobs, or the delayed ones.
// It is read once, and then follows what transactions tell. A claim that was decided with an old
// line fails, so the line only has to be right most of the time.

/** Keys that are read at a time. */
const PAGE_KEYS = 1_000;
const KEYS_MAX = 10 * PAGE_KEYS;
/** With fewer keys, the next ones are read before somebody has to wait for them. */
const KEYS_MIN = PAGE_KEYS / 4;

export class Line {
  readonly #read: (limit: number) => Promise<readonly string[]>;
  /** In order. */
  #keys: string[] = [];
  /** Those before this one are gone. */
  #start = 0;
  /** Whether `#keys` goes on to the end of the list. Undefined: nothing was read yet. */
  #isWhole: boolean | undefined;
  #reading: Promise<void> | undefined;
  /** What has changed while the list was being read. */
  #meanwhile: (() => void)[] = [];

  /** @param read Returns the first keys, in order. */
  constructor(read: (limit: number) => Promise<readonly string[]>) {
    this.#read = read;
  }

  /**
   * Reads the list if little of it is known.
   * @param wanted Waits until so many keys are known, or all.
   */
  async load(wanted = 1): Promise<void> {
    const known = this.#keys.length - this.#start;
    if (this.#isWhole === true || (this.#isWhole === false && known >= KEYS_MIN)) return;
    this.#reading ??= this.#load();
    if (this.#isWhole === undefined || known < wanted) await this.#reading;
    else this.#reading.catch(() => {}); // the next load tries again
  }

  /** The next load reads it again. */
  forget(): void {
    this.#keys = [];
    this.#start = 0;
    this.#isWhole = undefined;
  }

  /** Call `load` before. */
  *[Symbol.iterator](): Generator<string, void, undefined> {
    for (let at = this.#start; at < this.#keys.length; at++) yield this.#keys[at] as string;
  }

  get first(): string | undefined {
    return this.#keys[this.#start];
  }

  /** Some of the keys, counted from the first one. */
  slice(from: number, to: number): readonly string[] {
    return this.#keys.slice(this.#start + from, this.#start + to);
  }

  add(key: string): void {
    if (this.#reading) this.#meanwhile.push(() => this.add(key));
    const last = this.#keys.at(-1);
    if (this.#isWhole !== true && (last === undefined || key > last)) return;
    const at = this.#find(key);
    if (this.#keys[at] !== key) this.#keys.splice(at, 0, key);
    if (this.#keys.length - this.#start <= KEYS_MAX) return;
    this.#keys = this.#keys.slice(this.#start, this.#start + KEYS_MAX / 2);
    this.#start = 0;
    this.#isWhole = false;
  }

  remove(key: string): void {
    if (this.#reading) this.#meanwhile.push(() => this.remove(key));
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
    this.#isWhole = keys.length < PAGE_KEYS;
    const changes = this.#meanwhile;
    this.#meanwhile = [];
    for (const change of changes) change();
  }

  /** Where the key is, or would be. */
  #find(key: string): number {
    let [low, high] = [this.#start, this.#keys.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#keys[middle] as string) < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
