// One budget for all the memory that a server holds for its clients. A limit for each connection is
// not enough, because there can be 10,000 of them.
//
// Memory is counted in two ways. A `Holder`, such as a connection with unread replies, can be
// evicted, which frees its memory at once. A `Reservation` belongs to a running request, which
// cannot be stopped from outside, so it is refused when it grows.
//
// Beyond the budget, stalled holders go first. Next are the tokens that use more than an equal
// share, so one application cannot displace another. A cache may use what clients leave, and has
// to give it up as soon as they need it.

import { getHeapStatistics } from "node:v8";
import { KvError } from "../errors.ts";
import { monotonicMs } from "../process/clock.ts";

export interface Holder {
  /** Its client's address, as `host:port`. */
  readonly peer: string;
  /** The same for all clients with one application's token. Empty for operators. */
  readonly token: string;
  readonly heldBytes: number;
  /** Whether it waits for the server. Then it has not stalled, and is evicted last. */
  readonly isWaiting: boolean;
  /** Frees its memory, and holds none from then on. */
  evict(reason: string): void;
}

/** Smaller amounts are not counted, so most requests never touch the budget. */
export const COUNTED_BYTES_MIN = 4 * 1024;
/** A holder without progress for this long has stalled. */
export const STALLED_MS = 5_000;
/** Leaves room for copies, garbage, and what the server needs for itself. */
const HEAP_SHARE = 1 / 4;
/** The largest MULTI or reply of one client fits. */
const BUDGET_BYTES_MIN = 128 * 1024 * 1024;
/**
 * The budget may be exceeded this far by a holder that is alone, and by tokens within their share
 * while the reservations of others fill it.
 */
const OVERDRAFT = 2;

const FULL = "the memory for clients is used up";

interface Held {
  readonly token: string;
  readonly bytes: number;
  readonly progressedAtMs: number;
}

export class MemoryBudget {
  /** Holders that were evicted. */
  evicted = 0;
  /** Set by a cache, which then has to shrink to `spareBytes`. */
  onGrowth: () => void = () => {};
  readonly #bytesMax: number;
  readonly #report: (holder: Holder, reason: string) => void;
  /** Ordered by last progress: the longest stalled comes first. */
  readonly #held = new Map<Holder, Held>();
  readonly #bytesByToken = new Map<string, number>();
  #bytes = 0;

  /** @param report Logs an eviction. */
  constructor(
    report: (holder: Holder, reason: string) => void = () => {},
    bytesMax = Math.max(BUDGET_BYTES_MIN, getHeapStatistics().heap_size_limit * HEAP_SHARE),
  ) {
    this.#report = report;
    this.#bytesMax = bytesMax;
  }

  /** What clients leave of the budget. Negative while they exceed it. */
  get spareBytes(): number {
    return this.#bytesMax - this.#bytes;
  }

  /**
   * Call it when a holder may have grown. This may evict any holder, also this one.
   * @param progressed Whether its client has sent or read something since the last call.
   */
  update(holder: Holder, progressed: boolean): void {
    this.#record(holder, progressed);
    if (this.#bytes <= this.#bytesMax) return;
    this.#evictWhileOver((token) => (this.#held.size > 1 ? this.#exceedsShare(token) : this.#isOverdrawn));
  }

  release(holder: Holder): void {
    const held = this.#held.size === 0 ? undefined : this.#held.get(holder);
    if (held === undefined) return;
    this.#held.delete(holder);
    this.#add(held.token, -held.bytes);
  }

  /** Returns false if there is no room. Use a `Reservation`, which gives the bytes back. */
  take(token: string, bytes: number): boolean {
    this.#add(token, bytes);
    // Refusing this request is milder than evicting an active client with the same token.
    this.#evictWhileOver((other) => !this.#exceedsShare(token) && this.#exceedsShare(other));
    const fits = this.#bytes <= this.#bytesMax || !this.#exceedsShare(token);
    if (!fits) this.#add(token, -bytes);
    return fits;
  }

  giveBack(token: string, bytes: number): void {
    this.#add(token, -bytes);
  }

  #record(holder: Holder, progressed: boolean): void {
    const bytes = holder.heldBytes;
    if (bytes < COUNTED_BYTES_MIN) return this.release(holder);
    if (progressed) this.release(holder);
    const before = this.#held.get(holder);
    if (before) this.#add(before.token, -before.bytes);
    const { token } = holder;
    this.#held.set(holder, { token, bytes, progressedAtMs: before?.progressedAtMs ?? monotonicMs() });
    this.#add(token, bytes);
  }

  #add(token: string, bytes: number): void {
    this.#bytes += bytes;
    const ofToken = (this.#bytesByToken.get(token) ?? 0) + bytes;
    if (ofToken === 0) this.#bytesByToken.delete(token);
    else this.#bytesByToken.set(token, ofToken);
    if (bytes > 0) this.onGrowth();
  }

  get #isOverdrawn(): boolean {
    return this.#bytes > OVERDRAFT * this.#bytesMax;
  }

  #exceedsShare(token: string): boolean {
    return this.#isOverdrawn || (this.#bytesByToken.get(token) ?? 0) > this.#bytesMax / this.#bytesByToken.size;
  }

  /** @param mustYield Whether the active holders with a token may be evicted. */
  #evictWhileOver(mustYield: (token: string) => boolean): void {
    if (this.#bytes <= this.#bytesMax) return;
    const stalledAtMs = monotonicMs() - STALLED_MS;
    for (const [holder, held] of this.#held) {
      if (this.#bytes <= this.#bytesMax || held.progressedAtMs > stalledAtMs) break;
      if (!holder.isWaiting) this.#evict(holder, held, `${FULL}, and this client has stalled`);
    }
    for (const sparesWaiting of [true, false])
      for (const [holder, held] of this.#held) {
        if (this.#bytes <= this.#bytesMax) return;
        if (!mustYield(held.token) || (sparesWaiting && holder.isWaiting)) continue;
        this.#evict(holder, held, `${FULL}, and this client's token exceeds its share`);
      }
  }

  /** A socket drains without telling its holder. One that has shrunk moves to the end instead. */
  #evict(holder: Holder, { bytes }: Held, reason: string): void {
    if (holder.heldBytes < bytes) return this.#record(holder, true);
    this.release(holder);
    this.evicted++;
    this.#report(holder, reason);
    holder.evict(reason);
  }
}

/** The memory of one running request. */
export class Reservation {
  readonly #budget: MemoryBudget;
  readonly #token: string;
  #bytes = 0;
  #takenBytes = 0;
  #isReleased = false;

  constructor(budget: MemoryBudget, token: string) {
    this.#budget = budget;
    this.#token = token;
  }

  /** @throws KvError OVERLOADED if there is no room, or the request has ended */
  add(bytes: number): void {
    const total = this.#bytes + bytes;
    if (total >= COUNTED_BYTES_MIN) {
      if (this.#isReleased || !this.#budget.take(this.#token, total - this.#takenBytes))
        throw new KvError("OVERLOADED", `${FULL}: send fewer large requests at a time`);
      this.#takenBytes = total;
    }
    this.#bytes = total;
  }

  release(): void {
    if (this.#takenBytes > 0) this.#budget.giveBack(this.#token, this.#takenBytes);
    this.#takenBytes = 0;
    this.#isReleased = true;
  }

  /** Releases it when the work has ended. */
  async during<Result>(work: (reservation: Reservation) => Promise<Result>): Promise<Result> {
    try {
      return await work(this);
    } finally {
      this.release();
    }
  }
}
