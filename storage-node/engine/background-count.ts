// Background maintenance: keeps the slots' counts exact, and removes purged tombstones (see
// register-store.ts). It runs right after each group commit, when the writes are already
// acknowledged, and usually takes less than a millisecond.
//
// After a start, every register of the replayed log has yet to be counted, and clients have
// priority. So it works in short time slices with pauses, and only skips the pauses while a caller
// waits for the counts.

import { clearTimeout, setTimeout } from "../../shared/process/timers.ts";
import type { RegisterStore } from "./register-store.ts";

const SLICE_MS = 2;
/** A busy event loop lengthens the pauses. Slices then grow too, up to this. */
const SLICE_MS_MAX = 10;
/** Ratio of a pause to the slice after it. */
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

  /** Call it after new writes: counts for one slice, and schedules more if needed. */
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
