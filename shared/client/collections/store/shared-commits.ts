// Group commit for the writes that wait for one record, so that not each waits for a disk (I12).
//
// Every write keeps its place in the record's queue. At the head, it also runs those that follow
// it, in order and in its own transaction, where each sees the earlier ones. When those reach the
// head, they only return their results. A write that throws has buffered nothing, so it fails
// alone.
import { AsyncResource } from "node:async_hooks";
import { allSettled } from "../../../all-settled.ts";
import { KvError } from "../../../errors.ts";
import { clearTimeout, setTimeout } from "../../../process/timers.ts";
import type { ClientInternals } from "../../requests/client-internals.ts";
import type { WriteBacklog } from "../../transactions/turn.ts";
import type { RecordWriteOptions } from "../model/types.ts";
import type { TransactionView, Work } from "./views.ts";

const SHARING_WRITES_MAX = 64;

type Outcome = PromiseSettledResult<unknown>;
type Transact = <Result>(work: Work<Result>) => Promise<Result>;

export interface WriteOptions extends RecordWriteOptions {
  /** It writes many records, and fills a commit by itself. */
  readonly isBatch?: true;
}

/** The last write of each queue, by connection. */
const LAST_WRITES = new WeakMap<object, Map<string, QueuedWrite<unknown>>>();

/**
 * A deadline or an abort must not end the writes of other callers. And only the leader knows
 * whether an expiry has passed, and so whether the next write finds a record.
 */
function mayShare({ timeoutMs, signal, ttlMs, expiresAt, isBatch }: WriteOptions): boolean {
  return (timeoutMs ?? signal ?? ttlMs ?? expiresAt ?? isBatch) === undefined;
}

export class QueuedWrite<Result> {
  /** That of the record's queue (T17). */
  readonly backlog: WriteBacklog;
  readonly #lastWrites: Map<string, QueuedWrite<unknown>>;
  readonly #name: string;
  readonly #prefix: string;
  readonly #mayShare: boolean;
  readonly #work: Work<Result>;
  /** The next write of the queue, if the two may share a commit. */
  #follower: QueuedWrite<unknown> | undefined;
  #outcome: Outcome | undefined;
  #overdueTimer: NodeJS.Timeout | undefined;
  #isOverdue = false;

  /** The caller must enter the queue at once, and pass its result to `settle`. */
  constructor({ finder, prefix }: ClientInternals, key: string, options: WriteOptions, work: Work<Result>) {
    this.#lastWrites = LAST_WRITES.get(finder) ?? new Map<string, QueuedWrite<unknown>>();
    this.#name = prefix + key;
    this.#prefix = prefix;
    this.#mayShare = mayShare(options);
    this.#work = work;
    const last = this.#lastWrites.get(this.#name);
    LAST_WRITES.set(finder, this.#lastWrites.set(this.#name, this));
    this.backlog = last?.backlog ?? { overdueWrites: 0 };
    if (last && options.timeoutMs !== undefined)
      this.#overdueTimer = setTimeout(() => this.#hurry(), options.timeoutMs / 2);
    if (!last || !last.#mayShare || !this.#mayShare || last.#prefix !== prefix) return;
    last.#follower = this;
    // The function of an update may read its own request from an AsyncLocalStorage.
    const context = new AsyncResource("HoldfastWrite");
    this.#work = (view) => context.runInAsyncScope(work, undefined, view);
  }

  /** The writes before it must not use up its time while they wait for other clients. */
  #hurry(): void {
    this.#isOverdue = true;
    this.backlog.overdueWrites++;
    this.backlog.stopWaiting?.();
  }

  /** Call it when the write is at the head of its queue. */
  async run(transact: Transact): Promise<Result> {
    if (this.#outcome) return this.#result(this.#outcome);
    let outcomes = new Map<QueuedWrite<unknown>, Outcome>();
    try {
      await transact((view) => this.#runAll(view, (outcomes = new Map())));
    } catch (error) {
      if (outcomes.size < 2 || !(error instanceof KvError)) throw error;
      if (error.outcome === "failed") {
        // One write may be the cause: a full disk refuses a put, but takes a delete.
        for (const write of outcomes.keys()) write.#follower = undefined;
        if (error.retryable && error.code !== "DISK_FULL") throw error;
        return await transact(this.#work);
      }
      for (const write of outcomes.keys()) outcomes.set(write, { status: "rejected", reason: error });
    }
    for (const [write, outcome] of outcomes) write.#outcome = outcome;
    return this.#result(outcomes.get(this) as Outcome);
  }

  async #runAll(view: TransactionView, outcomes: Map<QueuedWrite<unknown>, Outcome>): Promise<void> {
    // If the first write throws, its transaction ends as if it were alone.
    outcomes.set(this, { status: "fulfilled", value: await this.#work(view) });
    for (let write = this.#follower; write; write = write.#follower) {
      if (outcomes.size >= SHARING_WRITES_MAX || !view.hasCapacity) return;
      const [outcome] = await allSettled([write.#work(view)]);
      outcomes.set(write, outcome);
    }
  }

  /** In an outage, the queue says that nothing was sent. It knows nothing of a shared commit. */
  async settle(queued: Promise<Result>): Promise<Result> {
    try {
      return await queued;
    } catch (error) {
      if (this.#outcome) return this.#result(this.#outcome);
      throw error;
    } finally {
      clearTimeout(this.#overdueTimer);
      if (this.#isOverdue) this.backlog.overdueWrites--;
      this.#follower = undefined;
      if (this.#lastWrites.get(this.#name) === this) this.#lastWrites.delete(this.#name);
    }
  }

  #result(outcome: Outcome): Result {
    if (outcome.status === "rejected") throw outcome.reason;
    return outcome.value as Result;
  }
}
