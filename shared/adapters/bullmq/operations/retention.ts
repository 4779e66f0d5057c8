// Enforces `removeOnComplete` and `removeOnFail`: trims finished jobs by count and by age.
//
// A trim by count scans all retained jobs, so a busy worker amortizes it. The first job of a worker
// always trims, and so does a job after a pause: short-lived workers and quiet queues are exact.
// A trim by age runs whenever the oldest job has expired.

import { monotonicMs } from "../../../process/clock.ts";
import { mapInChunks } from "../../common.ts";
import { deleteJob } from "./jobs.ts";
import { idOf, timeOf, timeText } from "../store/schema.ts";
import type { KeepJobs } from "../options.ts";
import { findJobAt } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

type FinishedState = "completed" | "failed";

/** A trim by count is due when this share of `count` is new, or after the pause. */
const TRIM_SHARE = 0.1;
const PAUSE_MS_MIN = 1_000;
/** The pause is at least this multiple of the time that the last scan took. */
const PAUSE_FACTOR = 100;
/** Jobs per trim, beyond those that are new. The next finished job continues with a backlog. */
const TRIM_JOBS = 1_000;

export class Trimmer {
  readonly #queue: QueueState;
  readonly #lists: Record<FinishedState, FinishedJobs>;
  /** Jobs that finish in one transaction with the same retention share a trim. */
  readonly #trims = new WeakMap<Tx, Map<string, Promise<void>>>();

  constructor(queue: QueueState) {
    this.#queue = queue;
    this.#lists = { completed: new FinishedJobs(queue, "completed"), failed: new FinishedJobs(queue, "failed") };
  }

  /** @param tx The transaction in which a job has finished */
  async finished(tx: Tx, state: FinishedState, keep: KeepJobs): Promise<void> {
    if ((keep.count ?? 0) <= 0 && keep.age === undefined) return;
    const list = this.#lists[state];
    list.added++;
    const trims = this.#trims.get(tx) ?? new Map<string, Promise<void>>();
    this.#trims.set(tx, trims);
    const wanted = JSON.stringify([state, keep]);
    // Best effort: the job is already finished, and a later trim catches up.
    const done = trims.get(wanted) ?? this.#trim(list, keep, tx.nowMs).catch(() => list.forget());
    trims.set(wanted, done);
    await done;
  }

  async #trim(list: FinishedJobs, { age, count = 0, limit = TRIM_JOBS }: KeepJobs, nowMs: number): Promise<void> {
    await Promise.resolve(); // the other jobs of the transaction are counted first
    if (age !== undefined) await this.#remove(await list.olderThan(nowMs - age * 1_000, limit, nowMs));
    if (count > 0) await this.#remove(await list.beyond(count));
  }

  async #remove(places: readonly string[]): Promise<void> {
    if (places.length === 0) return;
    const queue = this.#queue;
    await mapInChunks(places, async (place) => {
      const id = idOf(place);
      await queue.run(async (tx) => {
        const record = await findJobAt(tx, queue, place);
        if (record) await deleteJob(tx, queue, id, record);
      });
    });
    await queue.swept();
  }
}

/** Finds the jobs of one state that are due for removal, and skips scans that can wait. */
class FinishedJobs {
  /** Jobs since the last scan by count. */
  added = 0;
  readonly #queue: QueueState;
  readonly #prefix: string;
  /** On the monotonic clock */
  #countAtMs = 0;
  /** No job has finished before this time. */
  #oldestMs = -Infinity;

  constructor(queue: QueueState, state: FinishedState) {
    this.#queue = queue;
    this.#prefix = `${state}/`;
  }

  /** The next calls scan again. */
  forget(): void {
    this.#countAtMs = 0;
    this.#oldestMs = -Infinity;
  }

  async beyond(count: number): Promise<string[]> {
    const startedAtMs = monotonicMs();
    if (this.added < count * TRIM_SHARE && startedAtMs < this.#countAtMs) return [];
    const limit = count + this.added + TRIM_JOBS;
    this.added = 0;
    this.#countAtMs = Infinity;
    const places = await this.#queue.keys(this.#prefix, { reverse: true, limit });
    const pauseMs = Math.max(PAUSE_MS_MIN, PAUSE_FACTOR * (monotonicMs() - startedAtMs));
    this.#countAtMs = places.length === limit ? 0 : startedAtMs + pauseMs;
    return places.slice(count);
  }

  /** The latest `limit` jobs that finished up to `untilMs`. */
  async olderThan(untilMs: number, limit: number, nowMs: number): Promise<string[]> {
    if (untilMs < this.#oldestMs) return [];
    const border = timeText(untilMs + 1);
    const [places, [next]] = await Promise.all([
      this.#queue.keys(this.#prefix, { to: border, reverse: true, limit }),
      this.#queue.keys(this.#prefix, { from: border, limit: 1 }),
    ]);
    this.#oldestMs = places.length === limit ? -Infinity : next === undefined ? nowMs : timeOf(next);
    return places;
  }
}
