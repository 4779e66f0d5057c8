// Keeps the counts of the slots right while writes arrive, and removes purged tombstones (see
// registers.ts). It works right after each batch of the log, when the batch's writes are already
// confirmed. Usually that takes less than a millisecond.
//
// After a start, all registers of the replayed log are still to be counted, and clients come first.
// So this works in short slices with rests between them. It only hurries while somebody waits for
// the counts.

import type { RegisterStore } from "./register-store.ts";

const SLICE_MS = 2;
/** If the event loop is busy, rests get longer. Then slices do, too, up to this. */
const SLICE_MS_MAX = 10;
/** A rest, compared with the slice after it. */
const REST_FACTOR = 4;

export class BackgroundCount {
  readonly #registers: Pick<RegisterStore, "count" | "uncounted">;
  readonly #now: () => number;
  readonly #failed: (error: Error) => void;
  #next: NodeJS.Timeout | undefined;
  #endedAt = Number.NEGATIVE_INFINITY;
  readonly #waiting = new Set<() => void>();
  #stopped = false;

  /**
   * @param now Milliseconds of a monotonic clock.
   * @param failed The table cannot be read.
   */
  constructor(
    registers: Pick<RegisterStore, "count" | "uncounted">,
    now: () => number,
    failed: (error: Error) => void,
  ) {
    this.#registers = registers;
    this.#now = now;
    this.#failed = failed;
  }

  /** There are new writes: counts for a moment, and goes on later if that is not enough. */
  start(): void {
    if (this.#next === undefined && !this.#stopped && this.#registers.uncounted > 0) this.#work();
  }

  /** Resolves when all writes are counted, or after `limitMs`. */
  async finished(limitMs: number): Promise<void> {
    if (this.#stopped || this.#registers.uncounted === 0) return;
    await new Promise<void>((resolve) => {
      const done = (): void => {
        clearTimeout(timer);
        this.#waiting.delete(done);
        resolve();
      };
      const timer = setTimeout(done, limitMs);
      this.#waiting.add(done);
      this.#workAfter(0);
    });
  }

  /** The table is about to be closed. */
  stop(): void {
    this.#stopped = true;
    this.#end();
  }

  #workAfter(restMs: number): void {
    clearTimeout(this.#next);
    this.#next = setTimeout(() => this.#work(), restMs);
  }

  #work(): void {
    const startedAt = this.#now();
    const sliceMs = Math.min(SLICE_MS_MAX, Math.max(SLICE_MS, (startedAt - this.#endedAt) / REST_FACTOR));
    try {
      const isDone = this.#registers.count(() => this.#now() - startedAt >= sliceMs);
      this.#endedAt = this.#now();
      if (isDone) this.#end();
      else this.#workAfter(this.#waiting.size > 0 ? 0 : REST_FACTOR * SLICE_MS);
    } catch (error) {
      this.stop();
      this.#failed(error as Error);
    }
  }

  #end(): void {
    clearTimeout(this.#next);
    this.#next = undefined;
    for (const done of this.#waiting) done();
  }
}
