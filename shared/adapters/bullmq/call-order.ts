// Keeps the writes of one `Queue` or `Worker` in the order in which they were called.
//
// On Redis each is one command on one connection, so programs need not await it: a processor logs a
// line and returns, or a producer starts many adds at once. Here a write can take several requests,
// such as one for a large value, and a shorter write would overtake it. So a call waits for the
// earlier ones on its jobs, adds reach the queue's writer in order, and a change of many jobs runs
// by itself. method-order.ts says which method does what.

import { allSettled } from "../../all-settled.ts";
import { within } from "../../process/timers.ts";

/** How long a getter waits for earlier writes. On a full disk they are stuck, but it works. */
const EARLIER_WRITES_MS = 5_000;

/** Consecutive calls of one kind keep their order, and can share a commit. Not so "exclusive". */
type Kind = "exclusive" | "shared" | "ordered";

/** It never rejects. Undefined if there is nothing to wait for. */
type Wait = Promise<void> | undefined;

/** The calls on a job that have not ended. */
interface Running {
  readonly all: Promise<void>;
  /** Of the last call */
  readonly kind: Kind;
  /** What the last call waits for before it starts */
  readonly earlier: Wait;
}

export class CallOrder {
  readonly #byJob = new Map<string, Running>();
  #all: Wait;
  #lastBarrier: Wait;
  #lastPrepared: Wait;

  /** Runs the call after all earlier ones on the job. */
  exclusive<Result>(id: string, call: () => Promise<Result>): Promise<Result> {
    return this.#onJobs([id], "exclusive", (earlier) => after(earlier, call));
  }

  /** For logs and progress. */
  shared<Result>(id: string, call: () => Promise<Result>): Promise<Result> {
    return this.#onJobs([id], "shared", (earlier) => after(earlier, call));
  }

  /**
   * For adds and for the queue's settings. They prepare concurrently, which may take any time, and
   * then start to write in the order of their calls.
   */
  ordered<Prepared, Result>(
    ids: readonly string[],
    prepare: () => Promise<Prepared>,
    write: (prepared: Prepared) => Promise<Result>,
  ): Promise<Result> {
    return this.#onJobs(ids, "ordered", (earlier) => {
      const prepared = after(earlier, prepare);
      this.#lastPrepared = settled([this.#lastPrepared, prepared]);
      return this.#lastPrepared.then(() => prepared).then(write);
    });
  }

  /** Runs the call after all earlier ones, and before all later ones. */
  barrier<Result>(call: () => Promise<Result>): Promise<Result> {
    const result = after(this.#all, call);
    const ended = this.#track(result);
    this.#lastBarrier = ended;
    void ended.then(() => this.#lastBarrier === ended && (this.#lastBarrier = undefined));
    return result;
  }

  /** Lets a read see the writes that were called before it: all, or those of one job. */
  async afterWrites<Result>(id: string | undefined, call: () => Promise<Result>): Promise<Result> {
    const running = this.running(id);
    await (running && within(running, EARLIER_WRITES_MS));
    return await call();
  }

  /** Ends with the calls that have been made, or with those that can change this job. */
  running(id?: string): Wait {
    return id === undefined ? this.#all : allOf([this.#lastBarrier, this.#byJob.get(String(id))?.all]);
  }

  #onJobs<Result>(ids: readonly string[], kind: Kind, start: (earlier: Wait) => Promise<Result>): Promise<Result> {
    const jobs = ids.map(String); // BullMQ passes on a number that it is given
    const waits = jobs.map((id) => {
      const running = this.#byJob.get(id);
      return kind !== "exclusive" && kind === running?.kind ? running.earlier : running?.all;
    });
    const earlier = allOf([this.#lastBarrier, ...waits]);
    const result = start(earlier);
    const ended = this.#track(result);
    for (const id of jobs) {
      const before = this.#byJob.get(id);
      const running = { all: before ? settled([before.all, ended]) : ended, kind, earlier };
      this.#byJob.set(id, running);
      void running.all.then(() => this.#byJob.get(id) === running && this.#byJob.delete(id));
    }
    return result;
  }

  /** @returns the end of this call */
  #track(result: Promise<unknown>): Promise<void> {
    const ended = settled([result]);
    const all = settled([this.#all, ended]);
    this.#all = all;
    void all.then(() => this.#all === all && (this.#all = undefined));
    return ended;
  }
}

function after<Result>(earlier: Wait, call: () => Promise<Result>): Promise<Result> {
  return earlier ? earlier.then(call) : call();
}

function allOf(waits: readonly Wait[]): Wait {
  return waits.some((wait) => wait !== undefined) ? settled(waits) : undefined;
}

/** It keeps no result alive. */
async function settled(promises: readonly (Promise<unknown> | undefined)[]): Promise<void> {
  await allSettled(promises.filter((promise) => promise !== undefined));
}
