// Throttles purges and the catch-ups of watchers in favour of clients. The work runs in small
// steps. While clients are active, there is one step at a time, and a pause after it that is four
// times as long. When the cluster is idle there is no limit. Moves and repairs have a limit for each
// node instead (../rebalance/pace.ts).

import { type Coroutine, Future, sleep, wait } from "../coroutine.ts";
import { PACE_DEFAULT } from "../../../shared/limits.ts";
import type { Timers } from "../../../shared/timers.ts";

/**
 * Clients count as idle after this time without an operation. It is not zero, because clients that
 * are answered together also ask again together, and nothing is in flight in between.
 */
const IDLE_AFTER_MS = 10;
/** One slow answer must not stop background work for long, so only this much of a step counts. */
const STEP_MS_MAX = 100;

export interface ClientLoad {
  /** Operations that were started and not answered. */
  inFlight: number;
  /** When the last one ended. Our own deletions of expired keys do not count. */
  idleSince: number;
}

export class Throttle {
  readonly #timers: Timers;
  readonly #clients: Readonly<ClientLoad>;
  /** Resolves when the current step has finished its pause. */
  #currentStep: Future<void> | undefined;

  constructor(timers: Timers, clients: Readonly<ClientLoad>) {
    this.#timers = timers;
    this.#clients = clients;
  }

  get clientsActive(): boolean {
    const { inFlight, idleSince } = this.#clients;
    return inFlight > 0 || this.#timers.now - idleSince < IDLE_AFTER_MS;
  }

  /** Waits for the current step, runs one step, and pauses. A step must not start another one. */
  *run<T>(work: () => Coroutine<T>): Coroutine<T> {
    while (this.#currentStep && this.clientsActive) yield* wait(this.#currentStep);
    return yield* this.clientsActive ? this.#runAndPause(work) : work();
  }

  *#runAndPause<T>(work: () => Coroutine<T>): Coroutine<T> {
    const finished = new Future<void>();
    this.#currentStep = finished;
    try {
      const startedAt = this.#timers.now;
      const done = yield* work();
      if (this.clientsActive) yield* wait(sleep(this.#timers, pauseAfter(this.#timers.now - startedAt)));
      return done;
    } finally {
      this.#currentStep = undefined;
      finished.resolve();
    }
  }
}

/** How long to pause after a step that took `ms`, so that the work takes this share of the time. */
export function pauseAfter(ms: number, percent: number = PACE_DEFAULT): number {
  return Math.min(STEP_MS_MAX, ms) * (100 / percent - 1);
}
