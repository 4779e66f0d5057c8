// Backpressure for expiry (E8). To delete an expired key costs more than to write it, so clients can
// outrun the sweep. While the sweep is far behind, each key that it deletes lets a share of a write
// with a TTL through. The later it is, the smaller the share.
//
// Only the answer is delayed, and never until the deadline. So no write is refused or reordered, and
// other requests for its key do not wait.
import { PAGE_KEYS_MAX } from "../../../shared/limits.ts";
import type { Timers } from "../../../shared/timers.ts";
import type { AtomicOperation, Reply, Ticking, WriteOperation, WriteOutcome } from "./operation.ts";
import type { Ticks } from "./ticks.ts";

/** From this lateness on, writes wait. Here, one deleted key lets one write through. */
const THROTTLED_FROM_MS = 10_000;
const DELAY_MS_MAX = 1_000;
/** Little credit is saved up, or a long burst could pass while the sweep is behind. */
const CREDIT_MAX = PAGE_KEYS_MAX;

type Write = WriteOperation | AtomicOperation;

interface DelayedAnswer {
  readonly keys: number;
  readonly until: number;
  readonly send: () => void;
}

export class TtlThrottle implements Ticking {
  readonly #timers: Timers;
  readonly #ticks: Ticks;
  #lateMs = 0;
  /** Keys that may still be written with a TTL. Negative after a large transaction. */
  #credit = 0;
  #delayed: DelayedAnswer[] = [];
  #isTicking = false;

  constructor(timers: Timers, ticks: Ticks) {
    this.#timers = timers;
    this.#ticks = ticks;
  }

  /**
   * The sweep has made a step.
   * @param lateMs How long ago the oldest key of its backlog expired. 0: it has none, or is stuck.
   */
  swept(deleted: number, lateMs: number): void {
    this.#lateMs = lateMs;
    this.#credit = this.#isOn ? Math.min(CREDIT_MAX, this.#credit + (deleted * THROTTLED_FROM_MS) / lateMs) : 0;
    let count = 0;
    for (const { keys } of this.#delayed) {
      if (!this.#take(keys)) break;
      count++;
    }
    for (const { send } of this.#delayed.splice(0, count)) send();
  }

  /** The same reply, or one that delays a success. */
  replyTo<Asked extends Write>(operation: Asked, reply: Reply<Asked, WriteOutcome>): Reply<Asked, WriteOutcome> {
    const keys = this.#isOn ? expiringKeys(operation) : 0;
    return keys === 0 ? reply : this.#delaying(keys, reply);
  }

  #delaying<Asked extends Write>(keys: number, reply: Reply<Asked, WriteOutcome>): Reply<Asked, WriteOutcome> {
    return (outcome, operation, timing) => {
      const send = (): void => reply(outcome, operation, timing);
      if (outcome.type !== "written" || this.#ticks.ended || this.#take(keys)) return send();
      const { now } = this.#timers;
      this.#delayed.push({ keys, until: now + Math.min(DELAY_MS_MAX, (operation.deadline - now) / 2), send });
      if (!this.#isTicking) this.#ticks.add(this);
      this.#isTicking = true;
    };
  }

  get #isOn(): boolean {
    return this.#lateMs > THROTTLED_FROM_MS;
  }

  #take(keys: number): boolean {
    if (!this.#isOn) return true;
    if (this.#credit <= 0) return false;
    this.#credit -= keys;
    return true;
  }

  tick(now: number): boolean {
    const due = this.#delayed.filter(({ until }) => until <= now);
    if (due.length > 0) this.#delayed = this.#delayed.filter(({ until }) => until > now);
    for (const { send } of due) send();
    this.#isTicking = this.#delayed.length > 0;
    return this.#isTicking;
  }

  abandon(): void {
    this.tick(Infinity);
  }
}

function expiringKeys(operation: Write): number {
  if (operation.type === "atomic") return operation.changes.filter(setsExpiry).length;
  return setsExpiry(operation.update ?? operation) ? 1 : 0;
}

function setsExpiry(write: object): boolean {
  const { ttlMs, expiresAt } = write as { readonly ttlMs?: number | null; readonly expiresAt?: number };
  return Boolean(ttlMs) || Boolean(expiresAt);
}
