// Paces the runs of a connection's live queries. A run on its copy waits for nothing, so many
// viewers would take all of the process's time.
//
// One run begins in each iteration of the event loop, and only in the first half of a period. A
// period begins with a run, so a query without competitors waits for no timer.
import { monotonicMs } from "../../process/clock.ts";
import { nextIteration, sleep } from "../../process/timers.ts";
import { Limiter } from "../requests/queues/limiter.ts";
import type { Deadline } from "../waits/deadline.ts";

const PERIOD_MS = 10;

export class RunStarts {
  readonly #queue = new Limiter(1);
  #periodEndMs = Number.NEGATIVE_INFINITY;

  /** Resolves when the caller's run may begin. @throws KvError CANCELLED */
  wait(deadline: Deadline): Promise<void> {
    return this.#queue.run({ ...deadline, outageMs: Infinity }, () => this.#nextStart());
  }

  #nextStart(): Promise<void> {
    const nowMs = monotonicMs();
    const leftMs = this.#periodEndMs - nowMs;
    if (leftMs <= 0) this.#periodEndMs = nowMs + PERIOD_MS;
    else if (leftMs <= PERIOD_MS / 2) return sleep(Math.ceil(leftMs));
    return nextIteration();
  }
}
