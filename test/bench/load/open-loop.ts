// An open loop: operations are sent on a fixed schedule, whether or not earlier ones are answered,
// and latencies count from the scheduled time. So a stall of the store shows in every operation
// that it delays, instead of being hidden by callers that wait (coordinated omission).
//
// Operations are sent in batches once per millisecond, to leave the CPU to the store. That delay is
// part of the latency, too.
import { setTimeout as sleep } from "node:timers/promises";
import type { Caller, Driver } from "./caller.ts";
import type { LoadRun } from "./closed-loop.ts";
import { type Issuer, issuerOf } from "./issuer.ts";
import type { Measured } from "./load-process.ts";
import { dueMs, dueWithin } from "./schedule.ts";
import { Tally } from "./tally.ts";
import type { Workload } from "./workload.ts";

const TICK_MS = 1;
/**
 * Half of what the coordinator admits. Operations above the limit wait here, and the wait counts.
 */
const IN_FLIGHT_MAX = 8_192;

export class OpenLoop implements LoadRun {
  readonly #issue: Issuer;
  readonly #ratePerSecond: number;
  readonly #tally = new Tally();
  #underWay = 0;
  #beganMs = Infinity;
  #endedMs = Infinity;

  /** @param asked Its `inFlight` is ignored. */
  constructor(asked: Workload, seed: number, ratePerSecond: number) {
    this.#issue = issuerOf(asked, seed);
    this.#ratePerSecond = ratePerSecond;
  }

  async start(driver: Driver): Promise<void> {
    const caller = driver.caller(0);
    const startedMs = performance.now();
    for (let issued = 0; ; await sleep(TICK_MS)) {
      const nowMs = performance.now();
      const due = dueWithin(Math.min(nowMs, this.#endedMs) - startedMs, this.#ratePerSecond);
      while (issued < due && this.#underWay < IN_FLIGHT_MAX)
        void this.#one(caller, startedMs + dueMs(issued++, this.#ratePerSecond));
      if (nowMs >= this.#endedMs && issued >= due && this.#underWay === 0) return;
    }
  }

  begin(): void {
    this.#beganMs = performance.now();
  }

  end(): void {
    this.#endedMs = performance.now();
  }

  measured(): Measured {
    return this.#tally.measured((this.#endedMs - this.#beganMs) / 1_000);
  }

  /** Counts operations that were due during the measurement, even if they end after it. */
  async #one(caller: Caller, wantedMs: number): Promise<void> {
    const counts = wantedMs >= this.#beganMs;
    this.#underWay++;
    try {
      await this.#issue(caller);
      if (counts) this.#tally.done(performance.now() - wantedMs);
    } catch (error) {
      if (counts) this.#tally.failed(error);
    }
    this.#underWay--;
  }
}
