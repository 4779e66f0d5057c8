// Implements BullMQ's backend interface. It converts BullMQ's arguments and results, and runs the
// writes as mutations: their logic is in operations/, and store/batcher.ts commits them. The
// read-only methods are in backend-queries.ts, and the life cycle is in backend-lifecycle.ts.

import { utf8Bytes } from "../../../model/record.ts";
import { addFlow, addJob as add, type FlowJob } from "./operations/add.ts";
import {
  changeDelay,
  changeMeta,
  changePriority,
  promote,
  promoteAll,
  reprocessAll,
  reprocessJob,
  updateJob,
} from "./operations/requeue.ts";
import { type Holder, holderKey } from "./operations/deduplication.ts";
import { publish, trimEvents } from "./events.ts";
import { emitDrained } from "./operations/drained.ts";
import type { NewJob } from "./operations/jobs.ts";
import { checkJobId, failureFields, shortReason } from "./store/limits.ts";
import { readJob } from "./operations/list.ts";
import { addLog, clearLogs } from "./operations/logs.ts";
import { countFinished } from "./operations/metrics.ts";
import {
  type JobJson,
  type JobOptions,
  largeKey,
  largeName,
  type Progress,
  timePlace,
  waitPlace,
} from "./store/schema.ts";
import type { QueueRegistry, QueueState } from "./store/queue-state.ts";
import {
  clean,
  drain,
  obliterate,
  removeDependency,
  removeJob,
  removeOrphans,
  removeUnprocessed,
  splitNode,
} from "./operations/remove.ts";
import { advanceScheduler, removeScheduler, type SchedulerOptions, upsertScheduler } from "./operations/schedulers.ts";
import { Trimmer } from "./operations/retention.ts";
import type { Tx } from "./store/transaction.ts";
import type { BackendNeeds, BackendOptions, Fields, KeepJobs, MinimalJob, ParentKeyOptions } from "./options.ts";
import { BackendQueries } from "./backend-queries.ts";
import {
  activeJob,
  type Claimed,
  type Claimer,
  claimJob,
  extendLock,
  finishJob,
  moveFromActive,
  promoteDue,
  rateLimitTtl,
  setRateLimit,
  waitForChildren,
} from "./operations/claim-and-finish.ts";

/** Job data and results of this size get a key of their own. */
const LARGE_BYTES = 16_384;
/** About one transaction's worth, so that this process's workers can claim between chunks. */
const ADD_CHUNK_JOBS = 60;

export class BullmqBackend extends BackendQueries {
  readonly keys: Record<string, string> = {};
  readonly #registry: QueueRegistry;
  readonly #prefix: string;
  readonly #options: BackendOptions;
  readonly #trimmer = new Trimmer(this.queue);

  /** Use `bullmqBackend`. */
  constructor(registry: QueueRegistry, name: string, options: BackendOptions, needs: BackendNeeds) {
    super(registry.queue(`${options.prefix ?? "bull"}:${name}`), name, options, needs);
    this.#registry = registry;
    this.#prefix = options.prefix ?? "bull";
    this.#options = options;
  }

  // Names

  parseNodeKey(key: string): { prefix: string; queueName: string; id: string } {
    return splitNode(key);
  }

  forQueue(name: string, prefix = this.#prefix): BullmqBackend {
    return new BullmqBackend(this.#registry, name, { ...this.#options, prefix }, {});
  }

  // Adding jobs

  async addJob(job: JobJson, jobId: string | undefined): Promise<string> {
    const added = await this.#newJob(this.queue, job, jobId);
    return await this.queue.run((tx) => add(tx, this.queue, added));
  }

  /** @param added Called for each job that is stored, even if others fail. */
  async addJobs(
    entries: readonly { readonly job: JobJson; readonly jobId: string }[],
    added?: (index: number, id: string) => void,
  ): Promise<string[]> {
    const jobs = await Promise.all(entries.map(({ job, jobId }) => this.#newJob(this.queue, job, jobId)));
    const ids: string[] = [];
    for (let at = 0; at < jobs.length; at += ADD_CHUNK_JOBS) {
      const adding = jobs.slice(at, at + ADD_CHUNK_JOBS).map(async (job, index) => {
        const id = await this.queue.run((tx) => add(tx, this.queue, job));
        added?.(at + index, id);
        return id;
      });
      ids.push(...(await Promise.all(adding)));
    }
    return ids;
  }

  async addFlow(
    entries: readonly {
      readonly jobData: JobJson;
      readonly jobId: string;
      readonly parentKeyOpts: ParentKeyOptions;
      readonly prefix: string;
      readonly queueName: string;
    }[],
  ): Promise<[Error | null, string | number][]> {
    const jobs = entries.map(async ({ jobData, jobId, parentKeyOpts, prefix, queueName }): Promise<FlowJob> => {
      const queue = this.#registry.queue(`${prefix}:${queueName}`);
      const job = await this.#newJob(queue, jobData, jobId);
      return { ...job, queueKey: queue.key, ...(parentKeyOpts.addToWaitingChildren && { hasChildren: true }) };
    });
    const ids = await addFlow(this.queue, await Promise.all(jobs));
    return ids.map((id) => [null, id]);
  }

  async #newJob(queue: QueueState, job: JobJson, jobId: string | undefined): Promise<NewJob> {
    if (jobId) checkJobId(queue.key, jobId);
    const largeData = await this.#storeLarge(queue, job.data);
    const stored = largeData === undefined ? { job } : { job: { ...job, data: "" }, largeData };
    return jobId ? { id: jobId, ...stored } : { id: await queue.newId(), isNumbered: true, ...stored };
  }

  /** @returns the name under `large/`, or undefined if the text is small enough to inline */
  async #storeLarge(queue: QueueState, text: string): Promise<string | undefined> {
    if (text.length < LARGE_BYTES / 3 || utf8Bytes(text) < LARGE_BYTES) return undefined;
    const name = largeName(this.#registry.process);
    await queue.putLarge(name, text);
    return name;
  }

  // Processing jobs

  async moveToActive(token: string, name?: string): Promise<unknown[]> {
    try {
      await this.waitUntilReady();
      return await this.#toNext(await this.queue.run((tx) => claimJob(tx, this.queue, this.#claimer(token, name))));
    } catch (error) {
      await this.pauseAfterFailure();
      throw error;
    }
  }

  #claimer(token: string, name = this.#options.name): Claimer {
    const { lockDuration = 30_000, limiter } = this.#options;
    return { token, name, lockMs: lockDuration, limiter };
  }

  /** What BullMQ calls "next job data" */
  async #toNext({ id, record, limitMs, nextAtMs }: Claimed): Promise<unknown[]> {
    if (id === undefined || !record) return [null, 0, limitMs, nextAtMs];
    return [await readJob(this.queue, id, record), id, 0, 0];
  }

  async moveToCompleted(
    job: MinimalJob,
    returnValue: unknown,
    keep: boolean | number | KeepJobs | undefined,
    token: string,
    fetchNext: boolean,
  ): Promise<{ result: void | unknown[]; finishedOn: number }> {
    const value = JSON.stringify(returnValue) ?? "null";
    return await this.#finish(job, "completed", value, keep ?? this.#options.removeOnComplete, token, fetchNext);
  }

  async moveToFailed(
    job: MinimalJob,
    failedReason: string,
    keep: boolean | number | KeepJobs | undefined,
    token: string,
    fetchNext: boolean,
    fields?: Fields,
  ): Promise<{ result: void | unknown[]; finishedOn: number }> {
    const { removeOnFail } = this.#options;
    return await this.#finish(job, "failed", shortReason(failedReason), keep ?? removeOnFail, token, fetchNext, fields);
  }

  async #finish(
    { id = "", opts }: MinimalJob,
    state: "completed" | "failed",
    value: string,
    wanted: boolean | number | KeepJobs | undefined,
    token: string,
    fetchNext: boolean,
    fields?: Fields,
  ): Promise<{ result: unknown[]; finishedOn: number }> {
    const keep = typeof wanted === "object" ? wanted : { count: typeof wanted === "number" ? wanted : wanted ? 0 : -1 };
    const largeResult = state === "completed" ? await this.#storeLarge(this.queue, value) : undefined;
    const finish = {
      id,
      token,
      state,
      value,
      largeResult,
      isKept: keep.count !== 0,
      attempts: opts.attempts ?? 0,
      fields: fields && failureFields(fields),
    };
    const points = this.#options.metrics?.maxDataPoints;
    const [claimed, done] = await this.queue.run(async (tx): Promise<[Claimed | undefined, Tx]> => {
      await finishJob(tx, this.queue, finish);
      if (points) await countFinished(tx, this.queue, state, points);
      if (tx.isContended) return [undefined, tx]; // the worker claims its next job separately
      const next = fetchNext && !this.closing ? await claimJob(tx, this.queue, this.#claimer(token)) : undefined;
      if (!next?.record && !next?.limitMs && !next?.nextAtMs) await emitDrained(tx, this.queue);
      return [next, tx];
    });
    await this.#trimmer.finished(done, state, keep);
    return { result: claimed ? await this.#toNext(claimed) : [], finishedOn: done.nowMs };
  }

  async moveToDelayed(
    id: string,
    timestamp: number,
    delay: number,
    token = "0",
    options: { readonly skipAttempt?: boolean; readonly fieldsToUpdate?: Fields; readonly fetchNext?: boolean } = {},
  ): Promise<void | unknown[]> {
    const claimed = await this.queue.run(async (tx) => {
      const record = await activeJob(tx, this.queue, id, token, "moveToDelayed");
      const attemptsMade = (record.job.attemptsMade ?? 0) + (options.skipAttempt ? 0 : 1);
      const fields = { ...failureFields(options.fieldsToUpdate), delay, attemptsMade };
      await moveFromActive(tx, this.queue, id, record, timePlace("delayed", id, timestamp + delay), fields);
      return options.fetchNext && !this.closing && !tx.isContended
        ? await claimJob(tx, this.queue, this.#claimer(token))
        : undefined;
    });
    return claimed?.record ? await this.#toNext(claimed) : [];
  }

  async moveToWaitingChildren(
    id: string,
    token: string,
    { child }: { readonly child?: { readonly id: string; readonly queue: string } } = {},
  ): Promise<boolean> {
    const node = child && `${child.queue}:${child.id}`;
    return await this.queue.run((tx) => waitForChildren(tx, this.queue, id, token, node));
  }

  async moveJobFromActiveToWait(id: string, token = "0"): Promise<number> {
    return await this.queue.run(async (tx) => {
      const record = await activeJob(tx, this.queue, id, token, "moveJobFromActiveToWait");
      await moveFromActive(tx, this.queue, id, record, waitPlace(id, record.job.priority, true), {});
      return await rateLimitTtl(tx, this.queue, 0);
    });
  }

  async retryJob(
    id: string,
    lifo: boolean,
    token = "0",
    { fieldsToUpdate }: { readonly fieldsToUpdate?: Fields } = {},
  ): Promise<void> {
    await this.queue.run(async (tx) => {
      await promoteDue(tx, this.queue); // due jobs go ahead of the retry
      const record = await activeJob(tx, this.queue, id, token, "retryJob");
      const { priority = 0, attemptsMade = 0 } = record.job;
      const fields = { ...failureFields(fieldsToUpdate), attemptsMade: attemptsMade + 1 };
      await moveFromActive(tx, this.queue, id, record, waitPlace(id, priority, lifo && priority === 0), fields);
    });
  }

  async extendLock(id: string, token: string, duration: number): Promise<number> {
    return (await this.queue.run((tx) => extendLock(tx, this.queue, id, token, duration))) ? 1 : 0;
  }

  async extendLocks(ids: string[], tokens: string[], duration: number): Promise<string[]> {
    const extended = await Promise.all(ids.map((id, index) => this.extendLock(id, tokens[index] ?? "", duration)));
    return ids.filter((_, index) => extended[index] === 0);
  }

  // Changing jobs

  async retryFinishedJob(
    job: MinimalJob,
    state: "failed" | "completed",
    options: { readonly resetAttemptsMade?: boolean; readonly resetAttemptsStarted?: boolean } = {},
  ): Promise<void> {
    const reset: (keyof JobJson)[] = [];
    if (options.resetAttemptsMade) reset.push("attemptsMade");
    if (options.resetAttemptsStarted) reset.push("attemptsStarted");
    await this.queue.run((tx) => reprocessJob(tx, this.queue, job.id ?? "", state, reset, job.opts.lifo));
  }

  async retryFinishedJobs(
    state: "failed" | "completed" = "failed",
    count = 1_000,
    timestamp = this.queue.clock.nowMs(),
  ): Promise<number> {
    await reprocessAll(this.queue, state, count, timestamp);
    return 0; // the cursor: no jobs remain
  }

  async promote(id: string): Promise<void> {
    await this.queue.run((tx) => promote(tx, this.queue, id));
  }

  async promoteJobs(count = 1_000): Promise<number> {
    await promoteAll(this.queue, count);
    return 0; // the cursor: no jobs remain
  }

  async changeDelay(id: string, delay: number): Promise<void> {
    await this.queue.run((tx) => changeDelay(tx, this.queue, id, delay));
  }

  async changePriority(id: string, priority = 0, lifo = false): Promise<void> {
    await this.queue.run((tx) => changePriority(tx, this.queue, id, priority, lifo));
  }

  async updateData(job: MinimalJob, data: unknown): Promise<void> {
    const text = JSON.stringify(data);
    const largeData = await this.#storeLarge(this.queue, text);
    await this.queue.run((tx) =>
      updateJob(tx, this.queue, job.id ?? "", "updateData", ({ largeData: before, ...record }) => {
        if (before !== undefined) tx.delete(this.queue.keyOf(largeKey(before)));
        if (largeData === undefined) return { ...record, job: { ...record.job, data: text } };
        return { ...record, job: { ...record.job, data: "" }, largeData };
      }),
    );
  }

  async updateProgress(id: string, progress: Progress): Promise<void> {
    await this.queue.run(async (tx) => {
      await updateJob(tx, this.queue, id, "updateProgress", (record) => ({
        ...record,
        job: { ...record.job, progress },
      }));
      tx.event(this.queue.key, "progress", { jobId: id, data: JSON.stringify(progress) });
    });
  }

  async addLog(id: string, row: string, keep?: number): Promise<number> {
    return await addLog(this.queue, id, row, keep);
  }

  async clearLogs(id: string, keep?: number): Promise<void> {
    await clearLogs(this.queue, id, keep);
  }

  // Removing jobs

  async remove(id: string, removeChildren: boolean): Promise<number> {
    return (await removeJob(this.queue, id, removeChildren)) ? 1 : 0;
  }

  async removeUnprocessedChildren(id: string): Promise<void> {
    await removeUnprocessed(this.queue, id);
  }

  async removeChildDependency(id: string, parentKey: string): Promise<boolean> {
    return await this.queue.run((tx) => removeDependency(tx, this.queue, id, parentKey));
  }

  async drain(delayed: boolean): Promise<void> {
    await drain(this.queue, delayed);
  }

  async cleanJobsByState(state: string, timestamp: number, limit = 0): Promise<string[]> {
    return await clean(this.queue, state, timestamp, limit);
  }

  async obliterate({ force = false }: { readonly force?: boolean } = {}): Promise<number> {
    await obliterate(this.queue, force);
    return 0;
  }

  async removeOrphanedJobs(_count = 1_000, limit = 0): Promise<number> {
    return await removeOrphans(this.queue, limit);
  }

  // Deduplication

  async removeDeduplicationKey(name: string, jobId: string): Promise<number> {
    return await this.queue.run(async (tx) => {
      const key = holderKey(this.queue, name);
      if ((await tx.get<Holder>(key))?.jobId !== jobId) return 0;
      tx.delete(key);
      return 1;
    });
  }

  async deleteDeduplicationKey(name: string): Promise<number> {
    const { found } = await (await this.#registry.kv).delete(holderKey(this.queue, name));
    return found ? 1 : 0;
  }

  // Job schedulers

  async addJobScheduler(
    id: string,
    nextMillis: number,
    data: string,
    opts: JobOptions,
    options: SchedulerOptions,
    jobOptions: JobOptions,
  ): Promise<[string, number]> {
    return await this.queue.run((tx) =>
      upsertScheduler(tx, this.queue, id, nextMillis, options, { data, opts }, jobOptions),
    );
  }

  async updateJobSchedulerNextMillis(
    id: string,
    nextMillis: number,
    _data: string,
    jobOptions: JobOptions,
    producerId?: string,
  ): Promise<string | null> {
    return await this.queue.run((tx) => advanceScheduler(tx, this.queue, id, nextMillis, jobOptions, producerId));
  }

  async removeJobScheduler(id: string): Promise<number> {
    return (await this.queue.run((tx) => removeScheduler(tx, this.queue, id))) ? 0 : 1;
  }

  // Queue metadata

  async pause(isPaused: boolean): Promise<void> {
    await changeMeta(this.queue, (meta) => {
      if (isPaused) meta["paused"] = 1;
      else delete meta["paused"];
      return isPaused ? "paused" : "resumed";
    });
  }

  async setQueueMeta(values: Record<string, string | number>): Promise<number> {
    await changeMeta(this.queue, (meta) => void Object.assign(meta, values));
    return Object.keys(values).length;
  }

  async removeQueueMetaFields(fields: string[]): Promise<number> {
    let count = 0;
    await changeMeta(this.queue, (meta) => {
      count = fields.filter((field) => field in meta).length;
      for (const field of fields) delete meta[field];
      return undefined;
    });
    return count;
  }

  async setRateLimit(expireTimeMs: number): Promise<void> {
    await this.queue.run(async (tx) => setRateLimit(tx, this.queue, Number.MAX_SAFE_INTEGER, expireTimeMs));
  }

  async removeRateLimitKey(): Promise<number> {
    return await this.queue.run(async (tx) => {
      const key = this.queue.keyOf("limit");
      if ((await tx.get(key)) === undefined) return 0;
      tx.delete(key);
      return 1;
    });
  }

  async removeDeprecatedPriorityKey(): Promise<number> {
    return 0; // only Redis has that key
  }

  // Events

  async publishEvent(fields: Record<string, string | number>): Promise<string> {
    return await publish(this.queue, fields);
  }

  async trimEvents(maxLength: number): Promise<number> {
    return await trimEvents(this.queue, maxLength);
  }
}
