// Implements BullMQ's backend interface. It converts BullMQ's arguments and results, and runs the
// writes as mutations: their logic is in operations/, and store/queue-writer.ts commits them. The
// read-only methods are in backend-queries.ts, and the life cycle is in backend-lifecycle.ts.
// method-order.ts says which earlier calls a method waits for.

import { jsonTextOf } from "../../json.ts";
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
import { removeHolder } from "./operations/deduplication.ts";
import { publish, trimEvents } from "./events.ts";
import { Deliveries } from "./deliveries.ts";
import { areWorkersIdle } from "./idle-workers.ts";
import { applyMethodOrder } from "./method-order.ts";
import { finishAndClaim, leaveAndClaim } from "./operations/fetch-next.ts";
import { promoteBacklog } from "./operations/promote.ts";
import { type NewJob, storeLarge, withLarge } from "./operations/jobs.ts";
import { checkDetails, checkJobId, checkRelatedKeys, failureFields, shortReason } from "./store/limits.ts";
import { readData, withData } from "./operations/list.ts";
import { addLog, clearLogs } from "./operations/logs.ts";
import {
  type JobJson,
  type JobOptions,
  type JobRecord,
  largeKey,
  type Progress,
  timePlace,
  waitPlace,
} from "./store/schema.ts";
import { type QueueRegistry, type QueueState } from "./store/queue-state.ts";
import type { Mutation } from "./store/queue-writer.ts";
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
import {
  type BackendNeeds,
  type BackendOptions,
  type Fields,
  type KeepJobs,
  type MinimalJob,
  numberOf,
  type ParentKeyOptions,
  retentionOf,
} from "./options.ts";
import { BackendQueries } from "./backend-queries.ts";
import {
  activeJob,
  type Claimed,
  type Claimer,
  claimNext,
  extendLock,
  type Finish,
  moveFromActive,
  rateLimitTtl,
  removeRateLimit,
  setRateLimit,
  waitForChildren,
} from "./operations/claim-and-finish.ts";

/** About one transaction's worth, so that this process's workers can claim between chunks. */
const ADD_CHUNK_JOBS = 60;
/** Stands for the id of a job that gets a number. */
const LONGEST_NUMBER = String(Number.MAX_SAFE_INTEGER);

interface Finished {
  result: unknown[];
  finishedOn: number;
}

export class BullmqBackend extends BackendQueries {
  readonly keys: Record<string, string> = {};
  readonly #registry: QueueRegistry;
  readonly #prefix: string;
  readonly #options: BackendOptions;
  readonly #trimmer = new Trimmer(this.queue);
  readonly #deliveries = new Deliveries();

  static {
    applyMethodOrder(BullmqBackend.prototype, (backend) => backend.calls);
  }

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
    return await this.calls.ordered(
      jobId ? [jobId] : [],
      () => this.#newJob(this.queue, job, jobId),
      (added) => this.#add(added),
    );
  }

  /** @param added Called for each job that is stored, even if others fail. */
  async addJobs(
    entries: readonly { readonly job: JobJson; readonly jobId: string }[],
    added?: (index: number, id: string) => void,
  ): Promise<string[]> {
    const prepare = (): Promise<NewJob[]> =>
      Promise.all(entries.map(({ job, jobId }) => this.#newJob(this.queue, job, jobId)));
    const givenIds = entries.map(({ jobId }) => jobId).filter(Boolean);
    return await this.calls.ordered(givenIds, prepare, async (jobs) => {
      const ids: string[] = [];
      for (let at = 0; at < jobs.length; at += ADD_CHUNK_JOBS) {
        const adding = jobs.slice(at, at + ADD_CHUNK_JOBS).map(async (job, index) => {
          const id = await this.#add(job);
          added?.(at + index, id);
          return id;
        });
        ids.push(...(await Promise.all(adding)));
      }
      return ids;
    });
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
    const prepare = (): Promise<FlowJob[]> => {
      const jobs = entries.map(async ({ jobData, jobId, parentKeyOpts, prefix, queueName }): Promise<FlowJob> => {
        const queue = this.#registry.queue(`${prefix}:${queueName}`);
        const job = await this.#newJob(queue, jobData, jobId);
        return { ...job, queueKey: queue.key, ...(parentKeyOpts.addToWaitingChildren && { hasChildren: true }) };
      });
      return Promise.all(jobs);
    };
    const ids = await this.calls.ordered([], prepare, (jobs) => addFlow(this.queue, jobs));
    return ids.map((id) => [null, id]);
  }

  #add(job: NewJob): Promise<string> {
    const added = this.queue.run((tx) => add(tx, this.queue, job));
    return withLarge(this.queue, job.largeData, added);
  }

  async #newJob(queue: QueueState, job: JobJson, jobId: string | undefined): Promise<NewJob> {
    if (jobId) checkJobId(queue, jobId);
    checkRelatedKeys(queue, jobId || LONGEST_NUMBER, job);
    checkDetails(job);
    const largeData = await storeLarge(queue, job.data);
    const stamped = typeof job.timestamp === "number" ? job : { ...job, timestamp: numberOf(job.timestamp) };
    const stored = largeData === undefined ? { job: stamped } : { job: { ...stamped, data: "" }, largeData };
    return jobId ? { id: jobId, ...stored } : { id: await queue.ids.next(), isNumbered: true, ...stored };
  }

  // Processing jobs

  async moveToActive(token: string, name?: string): Promise<unknown[]> {
    if (areWorkersIdle()) return [null, 0, 0, 0];
    try {
      await this.readyToClaim();
      return await this.#toNext(await claimNext(this.queue, this.#claimer(token, name)));
    } catch (error) {
      await this.pauseAfterFailure();
      throw error;
    }
  }

  #claimer(token: string, name = this.#options.name): Claimer {
    const { lockDuration, limiter } = this.#options;
    return { token, name, lockMs: numberOf(lockDuration, 30_000), limiter };
  }

  /**
   * What BullMQ calls "next job data". Its times are by the worker's clock, because the worker
   * compares them with it, such as to decide when to extend a lock.
   * @param trimmed What else the call waits for.
   */
  async #toNext({ id, record, limitMs, nextAtMs }: Claimed, trimmed?: Promise<void>): Promise<unknown[]> {
    if (id !== undefined && record) return await this.#deliveries.track(this.#toJob(id, record, trimmed));
    if (limitMs > 0) await this.#deliveries.ended();
    return [null, 0, limitMs, nextAtMs && this.queue.clock.toLocal(nextAtMs)];
  }

  async #toJob(id: string, record: JobRecord, trimmed: Promise<void> | undefined): Promise<unknown[]> {
    await trimmed;
    const { clock } = this.queue;
    const data = await readData(this.queue, record);
    const job = await withData(this.queue, id, record, data);
    if (data === undefined && record.largeData !== undefined) {
      // A restore may still bring the data back, so the job stalls once before the worker fails it.
      if (job.stalledCounter === 0) return [null, 0, 0, 0];
      job.deferredFailure ??= "the job's data was deleted";
    }
    job.timestamp = clock.toLocal(job.timestamp);
    job.processedOn &&= clock.toLocal(job.processedOn);
    return [job, id, 0, 0];
  }

  async moveToCompleted(
    job: MinimalJob,
    returnValue: unknown,
    keep: boolean | number | KeepJobs | undefined,
    token: string,
    fetchNext: boolean,
  ): Promise<{ result: void | unknown[]; finishedOn: number }> {
    const value = jsonTextOf(returnValue) ?? "null";
    const complete = async (): Promise<Finished> => {
      const ending = { token, state: "completed", value, largeResult: await storeLarge(this.queue, value) } as const;
      return await this.#finish(job, ending, retentionOf(keep ?? this.#options.removeOnComplete), fetchNext);
    };
    return await this.calls.exclusive(job.id ?? "", () => this.completing(job, complete));
  }

  async moveToFailed(
    job: MinimalJob,
    failedReason: string | undefined,
    keep: boolean | number | KeepJobs | undefined,
    token: string,
    fetchNext: boolean,
    fields?: Fields,
  ): Promise<{ result: void | unknown[]; finishedOn: number }> {
    this.checkFailure(job, failedReason);
    // A processor can throw anything, also a value without a message.
    const value = shortReason(String(failedReason ?? null));
    const ending = { token, state: "failed", value, fields: failureFields(fields) } as const;
    const retention = retentionOf(keep ?? this.#options.removeOnFail);
    return await this.calls.exclusive(job.id ?? "", () => this.#finish(job, ending, retention, fetchNext));
  }

  async #finish(
    { id = "", opts }: MinimalJob,
    ending: Omit<Finish, "id" | "isKept" | "attempts">,
    keep: KeepJobs,
    fetchNext: boolean,
  ): Promise<Finished> {
    const finish = { id, isKept: keep.count !== 0, attempts: numberOf(opts.attempts), ...ending };
    const claimer = fetchNext && !this.closing ? this.#claimer(ending.token) : undefined;
    const finishing = finishAndClaim(this.queue, finish, claimer, numberOf(this.#options.metrics?.maxDataPoints));
    const { tx, claimed } = await withLarge(this.queue, ending.largeResult, finishing);
    const trimmed = this.#trimmer.finished(tx, ending.state, keep);
    const result = claimed ? await this.#toNext(claimed, trimmed) : [];
    await trimmed;
    return { result, finishedOn: this.queue.clock.toLocal(tx.nowMs) };
  }

  /** @param _timestamp The present, by this process's clock */
  async moveToDelayed(
    id: string,
    _timestamp: number,
    delay: number,
    token = "0",
    options: { readonly skipAttempt?: boolean; readonly fieldsToUpdate?: Fields; readonly fetchNext?: boolean } = {},
  ): Promise<void | unknown[]> {
    const claimer = options.fetchNext && !this.closing ? this.#claimer(token) : undefined;
    const delayMs = numberOf(delay);
    const leave: Mutation<JobRecord> = async (tx) => {
      const record = await activeJob(tx, this.queue, id, token, "moveToDelayed");
      const attemptsMade = (record.job.attemptsMade ?? 0) + (options.skipAttempt ? 0 : 1);
      const fields = { ...failureFields(options.fieldsToUpdate), delay: delayMs, attemptsMade };
      await moveFromActive(
        tx,
        this.queue,
        id,
        record,
        timePlace("delayed", id, tx.nowMs + Math.max(0, delayMs)),
        fields,
      );
      return record;
    };
    const { claimed } = await this.calls.exclusive(id, () => leaveAndClaim(this.queue, claimer, leave));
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
    await promoteBacklog(this.queue); // due jobs go ahead of the retry
    const retry: Mutation<void> = async (tx) => {
      const record = await activeJob(tx, this.queue, id, token, "retryJob");
      const [priority, attemptsMade] = [numberOf(record.job.priority), record.job.attemptsMade ?? 0];
      const fields = { ...failureFields(fieldsToUpdate), attemptsMade: attemptsMade + 1 };
      await moveFromActive(tx, this.queue, id, record, waitPlace(id, priority, lifo && priority === 0), fields);
    };
    await this.calls.exclusive(id, () => this.queue.run(retry));
  }

  async extendLock(id: string, token: string, duration: number): Promise<number> {
    return (await this.queue.run((tx) => extendLock(tx, this.queue, id, token, numberOf(duration)))) ? 1 : 0;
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
    const { id = "" } = job;
    await this.queue.run((tx) => reprocessJob(tx, this.queue, id, state, reset, Boolean(job.opts.lifo)));
  }

  /** @param _count The size of a batch on Redis */
  async retryFinishedJobs(
    state: "failed" | "completed" = "failed",
    _count?: number,
    timestamp?: number,
  ): Promise<number> {
    await this.queue.syncClock();
    const { clock } = this.queue;
    await reprocessAll(this.queue, state, clock.fromLocal(numberOf(timestamp, clock.toLocal(clock.nowMs()))));
    return 0; // the cursor: no jobs remain
  }

  async promote(id: string): Promise<void> {
    await this.queue.run((tx) => promote(tx, this.queue, id));
  }

  async promoteJobs(): Promise<number> {
    await promoteAll(this.queue);
    return 0; // the cursor: no jobs remain
  }

  async changeDelay(id: string, delay: number): Promise<void> {
    await this.queue.run((tx) => changeDelay(tx, this.queue, id, numberOf(delay)));
  }

  async changePriority(id: string, priority = 0, lifo = false): Promise<void> {
    await this.queue.run((tx) => changePriority(tx, this.queue, id, numberOf(priority), lifo));
  }

  async updateData({ id = "" }: MinimalJob, data: unknown): Promise<void> {
    const text = jsonTextOf(data) ?? "{}";
    await this.calls.exclusive(id, async () => {
      const largeData = await storeLarge(this.queue, text);
      const updated = this.queue.run((tx) =>
        updateJob(tx, this.queue, id, "updateData", ({ largeData: before, ...record }) => {
          if (before !== undefined) tx.delete(this.queue.keyOf(largeKey(before)));
          if (largeData === undefined) return { ...record, job: { ...record.job, data: text } };
          return { ...record, job: { ...record.job, data: "" }, largeData };
        }),
      );
      await withLarge(this.queue, largeData, updated);
    });
  }

  async updateProgress(id: string, progress: Progress): Promise<void> {
    await this.queue.run(async (tx) => {
      await updateJob(tx, this.queue, id, "updateProgress", (record) => {
        const job = { ...record.job, progress };
        checkDetails(job);
        return { ...record, job };
      });
      tx.event(this.queue.key, "progress", { jobId: id, data: JSON.stringify(progress) });
    });
  }

  async addLog(id: string, row: string, keep?: number): Promise<number> {
    return await addLog(this.queue, id, String(row), numberOf(keep));
  }

  async clearLogs(id: string, keep?: number): Promise<void> {
    await clearLogs(this.queue, id, numberOf(keep));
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
    await this.queue.syncClock();
    return await clean(this.queue, state, this.queue.clock.fromLocal(timestamp), numberOf(limit));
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
    return Number(await this.queue.run((tx) => removeHolder(tx, this.queue, name, jobId)));
  }

  async deleteDeduplicationKey(name: string): Promise<number> {
    return Number(await this.queue.run((tx) => removeHolder(tx, this.queue, name)));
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
    return await upsertScheduler(this.queue, id, nextMillis, options, { data, opts }, jobOptions);
  }

  async updateJobSchedulerNextMillis(
    id: string,
    nextMillis: number,
    _data: string,
    jobOptions: JobOptions,
    producerId?: string,
  ): Promise<string | null> {
    return await advanceScheduler(this.queue, id, nextMillis, jobOptions, producerId);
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
    let count = 0;
    await changeMeta(this.queue, (meta) => {
      count = Object.keys(values).filter((field) => !(field in meta)).length;
      Object.assign(meta, values);
      return undefined;
    });
    return count;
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
    await this.queue.run(async (tx) => setRateLimit(tx, this.queue, Number.MAX_SAFE_INTEGER, numberOf(expireTimeMs)));
  }

  async removeRateLimitKey(): Promise<number> {
    return Number(await this.queue.run((tx) => removeRateLimit(tx, this.queue)));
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
