// Lets all retries of a busy key succeed after a failover, and not only the first (C8). Once that
// has written the key, the stored value no longer shows whether the others were applied. So the
// leader keeps the origin that the key had under its predecessors.
//
// That origin says nothing about this leader's own writes. So it only counts for an operation that
// arrives here for the first time. This leader has then applied neither that operation, nor one
// that its client has sent behind it (C3). No outcome has to be remembered for that, and an entry
// that is missing can only make an outcome unknown.
import { DEADLINE_MS_DEFAULT, DEADLINE_MS_MAX, TAKEOVER_GRACE_MS } from "../../../shared/limits.ts";
import type { Version } from "../../../shared/model/record.ts";

/** Keys, and also operations. */
const ENTRIES_MAX = 50_000;

/** What a request says about its attempts. */
export interface Arrival {
  readonly operation?: string | undefined;
  readonly firstEpoch?: number | undefined;
}

export class Takeover {
  readonly #epoch: number;
  /** By then, every operation that was sent to a predecessor has reached its deadline. */
  readonly #endsAt: number;
  readonly #beganAt: number;
  readonly #origins = new Map<string, Version>();
  /** How often each of those operations has arrived. None is evicted, as it would look new. */
  readonly #arrivals = new Map<string, number>();

  constructor(epoch: number, now: number) {
    this.#epoch = epoch;
    this.#beganAt = now;
    this.#endsAt = now + DEADLINE_MS_MAX;
  }

  /** Whether calls with the default timeout may still be retried from a predecessor (C22). */
  expectsRetries(now: number): boolean {
    return this.#epoch > 1 && now - this.#beganAt < DEADLINE_MS_DEFAULT + TAKEOVER_GRACE_MS;
  }

  /** Call it for every write, before any refusal that a later write could escape. */
  arrived(request: Arrival): void {
    // Epoch 0: the client has connected before there was a leader, so it may have been this one.
    const { operation, firstEpoch = 0 } = request;
    if (firstEpoch === 0 || firstEpoch >= this.#epoch || !operation) return;
    const count = this.#arrivals.get(operation) ?? 0;
    if (count > 0 || this.#arrivals.size < ENTRIES_MAX) this.#arrivals.set(operation, count + 1);
  }

  /**
   * A quorum has replaced the value with this origin. Until then, a predecessor's write that only
   * one replica has can still appear.
   */
  replaced(key: string, origin: Version, now: number): void {
    if (origin[0] >= this.#epoch) return;
    if (now <= this.#endsAt && this.#origins.size < ENTRIES_MAX) this.#origins.set(key, origin);
    else if (this.#origins.size > 0) this.#origins.clear();
  }

  /** The origin that the predecessors have left. Undefined: the stored value has to decide. */
  originFor(operation: string, key: string): Version | undefined {
    return this.#arrivals.get(operation) === 1 ? this.#origins.get(key) : undefined;
  }
}
