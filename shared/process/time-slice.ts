// Limits how long the work of many clients may hold up one event loop iteration, so that heartbeats
// and other requests get through. Work that finds no time left queues for a later iteration.

import { SetQueue } from "../set-queue.ts";
import { monotonicMs } from "./clock.ts";
import { setImmediate } from "./timers.ts";

const SLICE_MS = 20;

export class TimeSlice {
  readonly #waiting = new SetQueue<() => void>();
  /** Undefined until the first call in this iteration. */
  #endsAtMs: number | undefined;

  hasTimeLeft(): boolean {
    if (this.#endsAtMs !== undefined) return monotonicMs() < this.#endsAtMs;
    this.#endsAtMs = monotonicMs() + SLICE_MS;
    setImmediate(() => this.#renew());
    return true;
  }

  /** Call it after `hasTimeLeft` has returned false. Callers resume in FIFO order. */
  wait(resume: () => void): void {
    this.#waiting.add(resume);
  }

  #renew(): void {
    this.#endsAtMs = undefined;
    while (this.#waiting.size > 0 && this.hasTimeLeft()) this.#waiting.shift()?.();
  }
}
