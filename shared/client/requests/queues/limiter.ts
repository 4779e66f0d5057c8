// Limits how many writes, or reads of live lists, run concurrently. The others wait in order, before
// their deadlines begin.
//
// Unlike a `Pacer`, it never exceeds its limit. After a stall, thousands of transactions would
// otherwise begin together, conflict and overtake each other. In an outage, it refuses them.
import { ERRORS, KvError } from "../../../errors.ts";
import { monotonicMs } from "../../../process/clock.ts";
import { SetQueue } from "../../../set-queue.ts";
import { type Deadline, waitFor } from "../../waits/deadline.ts";
import { isTransient } from "../retries/retry-transient.ts";

export interface Patience extends Deadline {
  /** For how long of its wait the writes before it may all fail. */
  readonly outageMs: number;
}

/** Limiters by name. Each only exists while it has writes. */
export class NamedQueues {
  readonly #limiters = new Map<string, Limiter>();

  async run<Result>(
    { name, runningMax }: { readonly name: string; readonly runningMax: number },
    patience: Patience,
    write: () => Promise<Result>,
  ): Promise<Result> {
    const limiter = this.#limiters.get(name) ?? new Limiter(runningMax);
    this.#limiters.set(name, limiter);
    try {
      return await limiter.run(patience, write);
    } finally {
      if (this.#limiters.get(name)?.isIdle) this.#limiters.delete(name);
    }
  }
}

export class Limiter {
  readonly #runningMax: number;
  readonly #waiting = new SetQueue<() => void>();
  #running = 0;
  /** The first of the transient errors in a row. Alone, it may only mean a blocked event loop. */
  #failure: { readonly atMs: number; readonly error: KvError } | undefined;

  constructor(runningMax: number) {
    this.#runningMax = runningMax;
  }

  get isIdle(): boolean {
    return this.#running === 0;
  }

  /** @throws KvError with the outcome `failed` if the write does not begin */
  async run<Result>(patience: Patience, write: () => Promise<Result>): Promise<Result> {
    if (this.#running < this.#runningMax) this.#running++;
    else await this.#wait(patience);
    try {
      const result = await write();
      this.#failure = undefined;
      return result;
    } catch (error) {
      // NOT_READY is an answer about one declaration, and the next write may have another.
      const isOutage = isTransient(error) && error.code !== "NOT_READY";
      this.#failure = isOutage ? (this.#failure ?? { atMs: monotonicMs(), error }) : undefined;
      throw error;
    } finally {
      this.#passOn();
    }
  }

  async #wait(patience: Patience): Promise<void> {
    const sinceMs = monotonicMs();
    const result = await waitFor(patience, (done) => {
      this.#waiting.add(done);
      return () => this.#waiting.delete(done);
    });
    if (result === "aborted")
      throw new KvError("CANCELLED", "the write was aborted by the caller; nothing was sent", { aborted: true });
    if (result === "deadline")
      throw new KvError(
        "OVERLOADED",
        "earlier writes took all of timeoutMs: raise it, or start fewer; nothing was sent",
      );
    if (!this.#failure || monotonicMs() - Math.max(sinceMs, this.#failure.atMs) < patience.outageMs) return;
    this.#passOn();
    const { code } = this.#failure.error;
    const text = `the calls before this one fail with ${code}: try again later; nothing was sent`;
    throw new KvError(ERRORS[code].outcome === "failed" ? code : "OVERLOADED", text);
  }

  #passOn(): void {
    const next = this.#waiting.shift();
    if (next) next();
    else this.#running--;
  }
}
