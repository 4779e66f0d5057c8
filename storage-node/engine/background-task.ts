// Runs maintenance of the engine in short time slices with pauses, because clients have priority:
// counting new registers (register-store.ts), and purging tombstones (purges.ts).
//
// The first slice runs right after a group commit, when the writes are already acknowledged, and is
// usually the only one. The pauses are skipped while a caller waits for the result.

import { clearTimeout, setTimeout } from "../../shared/process/timers.ts";

const SLICE_MS = 2;
/** A busy event loop lengthens the pauses. Slices then grow too, up to this. */
const SLICE_MS_MAX = 10;

export interface Task {
  readonly isPending: () => boolean;
  /**
   * @param isOver Whether the time slice has ended.
   * @returns false if it needs another slice
   */
  readonly work: (isOver: () => boolean) => boolean;
  /** Ratio of a pause to the slice after it. */
  readonly restFactor: number;
}

export class BackgroundTask {
  readonly #task: Task;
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
  constructor(task: Task, now: () => number, failed: (error: Error) => void) {
    this.#task = task;
    this.#now = now;
    this.#failed = failed;
  }

  /** Call it when there may be new work: runs one slice, and schedules more if needed. */
  start(): void {
    if (this.#next === undefined && this.#hasWork) this.#work();
  }

  /** The same, but the first slice is scheduled, too. */
  startSoon(): void {
    if (this.#hasWork) this.#workAfter(0);
  }

  /** Resolves when nothing is pending, or after `limitMs`. */
  async finished(limitMs: number): Promise<void> {
    if (!this.#hasWork) return;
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

  get isStopped(): boolean {
    return this.#stopped;
  }

  get #hasWork(): boolean {
    return !this.#stopped && this.#task.isPending();
  }

  /** It keeps no process alive: the next start resumes the work. */
  #workAfter(restMs: number): void {
    clearTimeout(this.#next);
    this.#next = setTimeout(() => this.#work(), restMs).unref();
  }

  #work(): void {
    const { work, restFactor } = this.#task;
    const startedAt = this.#now();
    const sliceMs = Math.min(SLICE_MS_MAX, Math.max(SLICE_MS, (startedAt - this.#endedAt) / restFactor));
    try {
      const isDone = work(() => this.#now() - startedAt >= sliceMs);
      this.#endedAt = this.#now();
      if (isDone) this.#end();
      else this.#workAfter(this.#waiting.size > 0 ? 0 : restFactor * SLICE_MS);
    } catch (error) {
      this.stop();
      this.#failed(error as Error);
    }
  }

  #end(): void {
    clearTimeout(this.#next);
    this.#next = undefined;
    if (!this.#hasWork) for (const done of this.#waiting) done();
  }
}
