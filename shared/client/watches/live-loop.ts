// The loop of a live list and of a live query.
//
// A change only marks the loop as stale. The next read follows when the caller asks for its next
// result, so a burst or a slow caller skips to the latest one, and nothing is buffered.
import { monotonicMs } from "../../process/clock.ts";
import type { ClientInternals } from "../requests/client-internals.ts";
import { clientClosed } from "../requests/close-gate.ts";
import { onAbort } from "../waits/abort.ts";
import { closable } from "../waits/closable.ts";
import { type Deadline, pause } from "../waits/deadline.ts";

export abstract class LiveLoop<Result> {
  readonly #closing = new AbortController();
  #unregister: (() => void) | undefined;
  #onWake: (() => void) | undefined;
  #nextReadAtMs = 0;
  protected isStale = true;

  /** Nothing is sent or held before the caller's loop begins. */
  static results<Result>(
    { gate, watches }: ClientInternals,
    signal: AbortSignal | undefined,
    start: () => LiveLoop<Result>,
  ): AsyncGenerator<Result, void, undefined> {
    let running: LiveLoop<Result> | undefined;
    async function* results(): AsyncGenerator<Result, void, undefined> {
      if (signal?.aborted) return;
      if (gate.refuses) throw clientClosed();
      const loop = (running = start());
      const unsubscribeAbort = onAbort(signal, () => loop.close());
      watches.add(loop);
      loop.#unregister = () => {
        unsubscribeAbort();
        watches.delete(loop);
      };
      try {
        for (let next = await loop.next(); next; next = await loop.next()) yield next.value;
      } finally {
        loop.close();
      }
    }
    return closable(results(), () => running?.close());
  }

  /** @returns undefined at the end */
  protected abstract next(): Promise<{ readonly value: Result } | undefined>;

  wake(): void {
    this.isStale = true;
    this.#onWake?.();
    this.#onWake = undefined; // Node.js takes microseconds to report a second resolve
  }

  close(): void {
    this.#closing.abort();
    this.#unregister?.();
  }

  /** @returns a function that cancels it */
  protected onNextWake(listener: () => void): () => void {
    this.#onWake = listener;
    return () => (this.#onWake = undefined);
  }

  protected woken(): Promise<void> {
    return new Promise((resolve) => void this.onNextWake(resolve));
  }

  protected delayNextRead(delayMs: number): void {
    this.#nextReadAtMs = monotonicMs() + delayMs;
  }

  protected untilNextRead(): ReturnType<typeof pause> {
    return pause(this.untilClosed, this.#nextReadAtMs - monotonicMs());
  }

  protected get closing(): AbortSignal {
    return this.#closing.signal;
  }

  protected get isClosed(): boolean {
    return this.closing.aborted;
  }

  protected get untilClosed(): Deadline {
    return { deadlineAtMs: Infinity, signal: this.closing };
  }
}
