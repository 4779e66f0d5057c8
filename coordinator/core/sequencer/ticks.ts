// Drives deadlines and retries with one 10 ms timer. Every unanswered operation is registered here,
// in order of arrival.
import type { Timers } from "../../../shared/timers.ts";
import type { EndReason, Ticking } from "./operation.ts";

const TICK_MS = 10;

export class Ticks {
  readonly #timers: Timers;
  readonly #items: Ticking[] = [];
  #scheduled = false;
  #ended = false;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Whether the leadership is over. */
  get ended(): boolean {
    return this.#ended;
  }

  /** Calls `tick` until it returns false. */
  add(item: Ticking): void {
    this.#items.push(item);
    this.#schedule();
  }

  /**
   * The slots are about to be sealed: ends what is in flight. If it was sent, its outcome is
   * unknown.
   */
  interrupt(slots: ReadonlySet<number>): void {
    for (const item of this.#items.slice()) item.interrupt?.(slots);
  }

  /** The leadership is over: answers every operation. */
  end(reason: EndReason): void {
    this.#ended = true;
    for (const item of this.#items.slice()) item.abandon?.(reason);
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#timers.after(TICK_MS, () => this.#tick());
  }

  #tick(): void {
    this.#scheduled = false;
    if (this.#ended) return;
    const { now } = this.#timers;
    const items = this.#items;
    let kept = 0;
    // `length` may grow meanwhile: the loop also reaches items that are added by `tick`.
    for (let index = 0; index < items.length; index++) {
      const item = items[index] as Ticking;
      if (item.tick(now)) items[kept++] = item;
    }
    items.length = kept;
    if (kept > 0) this.#schedule();
  }
}
