// How far a test has advanced the clock of its cluster, or of a store in memory.
//
// The leader and the nodes agree on the real time as always (E2), and each adds this offset where
// it uses the time. So all of them move at once: no clock looks wrong, no heartbeat in flight is
// outdated, and a process that starts later has the same time. Timeouts use the monotonic clock,
// which does not move.

import { allSettled } from "../../shared/all-settled.ts";
import { TEST_CLOCK_LOOKUPS, type TestClock, type TestClockLookup } from "../../shared/client/requests/test-clock.ts";
import { KvError } from "../../shared/errors.ts";
import { CLOCK_ADVANCE_MS_MAX } from "../../shared/limits.ts";
import { within } from "../../shared/process/timers.ts";

/** Without a quorum, the effects of an advance have to wait. The caller does not. */
const SETTLE_MS_MAX = 5_000;

export class AdvancingClock implements TestClock {
  readonly listeners: TestClock["listeners"] = new Set();
  /** The id of the cluster, once it has one. */
  cluster: string | undefined;
  readonly #sweep: () => Promise<unknown>;
  #advancedMs = 0;

  /** @param sweep Deletes the keys that have expired. */
  constructor(sweep: () => Promise<unknown>) {
    this.#sweep = sweep;
    TEST_CLOCK_LOOKUPS.subscribe(this.#answer);
  }

  get advancedMs(): number {
    return this.#advancedMs;
  }

  /** @throws KvError BAD_REQUEST */
  async advance(ms: number): Promise<void> {
    if (!Number.isInteger(ms) || ms < 0) {
      const given = typeof ms === "number" ? String(ms) : `a value of type ${typeof ms}`;
      throw new KvError("BAD_REQUEST", `advanceClock takes a whole number of ms, 0 or more, not ${given}`);
    }
    if (this.#advancedMs + ms > CLOCK_ADVANCE_MS_MAX)
      throw new KvError("BAD_REQUEST", "a clock can advance by 100 years in all. Start a new cluster or store");
    this.#advancedMs += ms;
    await within(this.#settle(), SETTLE_MS_MAX);
  }

  /** Resolves when the clients in this process have acted on the new time. */
  async #settle(): Promise<void> {
    await this.#sweep();
    await allSettled([...this.listeners].map(async (listener) => await listener()));
  }

  close(): void {
    TEST_CLOCK_LOOKUPS.unsubscribe(this.#answer);
  }

  readonly #answer = (message: unknown): void => {
    const lookup = message as TestClockLookup;
    if (lookup.cluster === this.cluster) lookup.clock = this;
  };
}
