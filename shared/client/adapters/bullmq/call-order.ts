// Keeps the writes of one `Queue` or `Worker` in the order in which they were called.
//
// On Redis each is one command on one connection, so programs need not await it: a processor logs a
// line and returns, or a producer starts many adds at once. Here a write can take several requests,
// such as one for a large value, and a shorter write would overtake it. So a call waits for the
// earlier ones on its jobs, and adds reach the queue's writer in order.

/** The calls on a job that have not ended. Neither promise rejects. */
interface Running {
  readonly all: Promise<void>;
  /** The last one that runs alone */
  readonly alone: Promise<void> | undefined;
}

export class CallOrder {
  readonly #byJob = new Map<string, Running>();
  readonly #running = new Set<Promise<void>>();
  #lastTurn: Promise<void> | undefined;

  /** Runs the call after all earlier ones on the job. */
  alone<Result>(id: string, call: () => Promise<Result>): Promise<Result> {
    return this.#run([id], true, call);
  }

  /** For adds, logs and progress, which keep their own order, and can share a commit. */
  together<Result>(ids: readonly string[], call: () => Promise<Result>): Promise<Result> {
    return this.#run(ids, false, call);
  }

  /** Resolves after all earlier calls of it, so that `prepared` may take any time. */
  async inTurn<Prepared>(prepared: Promise<Prepared>): Promise<Prepared> {
    this.#lastTurn = settled([this.#lastTurn, prepared]);
    await this.#lastTurn;
    return await prepared;
  }

  /** Waits for the calls that have been made. */
  async ended(): Promise<void> {
    await Promise.all(this.#running);
  }

  #run<Result>(ids: readonly string[], isAlone: boolean, call: () => Promise<Result>): Promise<Result> {
    const jobs = ids.map(String); // BullMQ passes on a number that it is given
    const earlier = jobs.flatMap((id) => this.#byJob.get(id)?.[isAlone ? "all" : "alone"] ?? []);
    const result = earlier.length === 0 ? call() : Promise.all(earlier).then(call);
    const ended = settled([result]);
    this.#running.add(ended);
    void ended.then(() => this.#running.delete(ended));
    for (const id of jobs) this.#note(id, ended, isAlone);
    return result;
  }

  #note(id: string, ended: Promise<void>, isAlone: boolean): void {
    const before = this.#byJob.get(id);
    const running = { all: before ? settled([before.all, ended]) : ended, alone: isAlone ? ended : before?.alone };
    this.#byJob.set(id, running);
    void running.all.then(() => this.#byJob.get(id) === running && this.#byJob.delete(id));
  }
}

/** It keeps no result alive. */
async function settled(promises: readonly (Promise<unknown> | undefined)[]): Promise<void> {
  await Promise.allSettled(promises.filter((promise) => promise !== undefined));
}
