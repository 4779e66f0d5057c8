// One budget for the changes that wait in all watches of a client. Each watch has a limit of its
// own, but a client may have thousands of them.
//
// Beyond the budget, the watches that hold more than an equal share pause. The others can together
// hold one more budget at most.

const BYTES_MAX = 64 * 1024 * 1024;

export class WatchBudget {
  readonly #held = new Map<object, number>();
  #bytes = 0;

  /** Records what a watch holds now. */
  update(watch: object, bytes: number): void {
    this.#bytes += bytes - (this.#held.get(watch) ?? 0);
    if (bytes === 0) this.#held.delete(watch);
    else this.#held.set(watch, bytes);
  }

  /**
   * Whether the budget is used up, and this watch has more than its share of it.
   * @param part Of the budget, for a lower threshold.
   */
  isExceededBy(watch: object, part = 1): boolean {
    const bytesMax = BYTES_MAX * part;
    return this.#bytes > bytesMax && (this.#held.get(watch) ?? 0) > bytesMax / this.#held.size;
  }
}
