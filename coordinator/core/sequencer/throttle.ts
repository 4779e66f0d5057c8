// Throttles background work (copying slots, repair) in favour of clients. The work runs in small
// steps. While clients are active, there is one step at a time, and a pause after it that is four
// times as long. So clients have four fifths of the time for themselves. When the cluster is idle
// there is no limit.

import { type Coroutine, Future, sleep, wait } from "../coroutine.ts";
import type { Timers } from "../../../shared/timers.ts";

/** How much time clients get for each ms of a step. */
const CLIENT_SHARE = 4;
/**
 * Clients count as idle after this time without an operation. It is not zero, because clients that
 * are answered together also ask again together, and nothing is in flight in between.
 */
const IDLE_AFTER_MS = 10;
/** One slow answer must not stop background work for long. */
const PAUSE_MS_MAX = 400;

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

/** How long to pause after a step that took `ms`. */
export function pauseAfter(ms: number): number {
  return Math.min(PAUSE_MS_MAX, CLIENT_SHARE * ms);
}
