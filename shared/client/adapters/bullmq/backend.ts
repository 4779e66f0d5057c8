// BullMQ's whole backend interface. Each of its operations is a transaction, or a question.

import { utf8Bytes } from "../../../model/record.ts";
import { addFlow, addJob as add, finishFlows, type FlowJob } from "./operations/add.ts";
import {
  changeDelay,
  changeMeta,
  changePriority,
  promote,
  promoteAll,
  runAgain,
  runAllAgain,
  StalledJobs,
  updateJob,
} from "./operations/requeue.ts";
import { type Unique, uniqueKey } from "./operations/deduplication.ts";
import { Listener, publish, trimEvents } from "./events.ts";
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
import type { SharedQueue, Site } from "./store/queue-state.ts";
import {
  clean,
  drain,
  leaveFlow,
  obliterate,
  removeJob,
  removeOrphans,
  removeUnprocessed,
  splitNode,
} from "./operations/remove.ts";
import { continueScheduler, putScheduler, removeScheduler, type SchedulerOptions } from "./operations/schedulers.ts";
import { Trimmer } from "./operations/retention.ts";
import type { Tx } from "./store/transaction.ts";
import type { BackendNeeds, BackendOptions, Fields, Keep, MinimalJob, ParentKeyOptions } from "./options.ts";
import { BackendQuestions } from "./backend-queries.ts";
import {
  activeJob,
  type Claimed,
  claimJob,
  type Claimer,
  extendLock,
  finishJob,
  limitedFor,
  nextStart,
  putBack,
  setLimit,
  startDue,
  tellDrained,
  waitForChildren,
} from "./operations/claim-and-finish.ts";

/** Longer data and results have a key of their own. */
const LARGE_BYTES = 16_384;
/** About as many as fit into a transaction. Workers of this process take their turns in between. */
const ADDED_AT_ONCE = 60;
const FAILED_PAUSE_MS = 1_000;

export class BullmqBackend extends BackendQuestions {
  readonly keys: Record<string, string> = {};
  readonly minimumBlockTimeout = 0.001;
  /** In seconds */
  readonly maximumBlockTimeout = 60;
  closing: Promise<void> | undefined;
  readonly #site: Site;
  readonly #name: string;
  readonly #prefix: string;
  readonly #options: BackendOptions;
  readonly #needs: BackendNeeds;
  readonly #stalled = new StalledJobs();
  #joined: Promise<void> | undefined;
  #registered: string | undefined;
  #listener: Listener | undefined;
  /** Ends what blocks. */
  #interruption = new AbortController();
  readonly #trimmer = new Trimmer(this.queue);

  /** Use `bullmqBackend`. */
  constructor(site: Site, name: string, options: BackendOptions, needs: BackendNeeds) {
    super(site.queue(`${options.prefix ?? "bull"}:${name}`));
    this.#site = site;
    this.#name = name;
    this.#prefix = options.prefix ?? "bull";
    this.#options = options;
    this.#needs = needs;
  }

  // The connection

  async waitUntilReady(): Promise<void> {
    if (!this.#needs.blocking && !this.#needs.withBlockingConnection) return;
    this.#joined ??= this.#join();
    await this.#joined;
    this.#listener ??= new Listener(this.queue);
  }

  async #join(): Promise<void> {
    await this.queue.join();
    const { name } = this.#options;
    if (this.#needs.withBlockingConnection) await this.setName(this.clientName(name === undefined ? "" : `:w:${name}`));
  }

  protected async follow(): Promise<void> {
    await this.waitUntilReady();
    this.#joined ??= this.queue.join();
    await this.#joined;
  }

  close(): Promise<void> {
    this.closing ??= (async () => {
      this.#interruption.abort();
      if (!this.#joined) return;
      await this.#joined.catch(() => {});
      if (this.#registered !== undefined) await this.queue.register(this.#registered, false).catch(() => {});
      this.queue.leave();
    })();
    return this.closing;
  }

  async disconnect(): Promise<void> {
    this.#interruption.abort();
  }

  async disconnectBlocking(): Promise<void> {
    this.#interruption.abort();
  }

  async reconnectBlocking(): Promise<void> {
    this.#interruption = new AbortController();
  }

  /** People can ask who works for a queue. */
  async setName(name: string): Promise<void> {
    this.#registered = name;
    await this.queue.register(name, true);
  }

  clientName(suffix = ""): string {
    return `${this.#prefix}:${Buffer.from(this.#name).toString("base64")}${suffix}`;
  }

  /** In the form of Redis */
  async getClientList(): Promise<string[]> {
    return [(await this.queue.clients()).map((name) => `name=${name}`).join("\n")];
  }

  // Names

  parseNodeKey(key: string): { prefix: string; queueName: string; id: string } {
    return splitNode(key);
  }

  forQueue(name: string, prefix = this.#prefix): BullmqBackend {
    return new BullmqBackend(this.#site, name, { ...this.#options, prefix }, {});
  }

  // Adding jobs

  async addJob(job: JobJson, jobId: string | undefined): Promise<string> {
    const added = await this.#newJob(this.queue, job, jobId);
    return await this.queue.run((tx) => add(tx, this.queue, added));
  }

  /** @param added Hears of each job that is stored, also if others fail. */
  async addJobs(
    entries: readonly { readonly job: JobJson; readonly jobId: string }[],
    added?: (index: number, id: string) => void,
  ): Promise<string[]> {
    const jobs = await Promise.all(entries.map(({ job, jobId }) => this.#newJob(this.queue, job, jobId)));
    const ids: string[] = [];
    for (let at = 0; at < jobs.length; at += ADDED_AT_ONCE) {
      const adding = jobs.slice(at, at + ADDED_AT_ONCE).map(async (job, index) => {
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
      const queue = this.#site.queue(`${prefix}:${queueName}`);
      const job = await this.#newJob(queue, jobData, jobId);
      return { ...job, queueKey: queue.key, ...(parentKeyOpts.addToWaitingChildren && { hasChildren: true }) };
    });
    const ids = await addFlow(this.queue, await Promise.all(jobs));
    return ids.map((id) => [null, id]);
  }

  async #newJob(queue: SharedQueue, job: JobJson, jobId: string | undefined): Promise<NewJob> {
    if (jobId) checkJobId(queue.key, jobId);
    const largeData = await this.#storeLarge(queue, job.data);
    const stored = largeData === undefined ? { job } : { job: { ...job, data: "" }, largeData };
    return jobId ? { id: jobId, ...stored } : { id: await queue.newId(), isNumbered: true, ...stored };
  }

  /** @returns the name of its key. Undefined: it is not large. */
  async #storeLarge(queue: SharedQueue, text: string): Promise<string | undefined> {
    if (text.length < LARGE_BYTES / 3 || utf8Bytes(text) < LARGE_BYTES) return undefined;
    const name = largeName(this.#site.process);
    await queue.putLarge(name, text);
    return name;
  }

  // Working

  async moveToActive(token: string, name?: string): Promise<unknown[]> {
    try {
      await this.waitUntilReady();
      return await this.#toNext(await this.queue.run((tx) => claimJob(tx, this.queue, this.#claimer(token, name))));
    } catch (error) {
      // A worker asks again at once. If that fails without I/O, the whole process stands still.
      await this.queue.change(FAILED_PAUSE_MS, this.#interruption.signal);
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
    keep: boolean | number | Keep | undefined,
    token: string,
    fetchNext: boolean,
  ): Promise<{ result: void | unknown[]; finishedOn: number }> {
    const value = JSON.stringify(returnValue) ?? "null";
    return await this.#finish(job, "completed", value, keep ?? this.#options.removeOnComplete, token, fetchNext);
  }

  async moveToFailed(
    job: MinimalJob,
    failedReason: string,
    keep: boolean | number | Keep | undefined,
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
    wanted: boolean | number | Keep | undefined,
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
      if (tx.isContended) return [undefined, tx]; // the worker asks for its next job later
      const next = fetchNext && !this.closing ? await claimJob(tx, this.queue, this.#claimer(token)) : undefined;
      if (!next?.record && !next?.limitMs && !next?.nextAtMs) await tellDrained(tx, this.queue);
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
      await putBack(tx, this.queue, id, record, timePlace("delayed", id, timestamp + delay), fields);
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
      await putBack(tx, this.queue, id, record, waitPlace(id, record.job.priority, true), {});
      return await limitedFor(tx, this.queue, 0);
    });
  }

  async retryJob(
    id: string,
    lifo: boolean,
    token = "0",
    { fieldsToUpdate }: { readonly fieldsToUpdate?: Fields } = {},
  ): Promise<void> {
    await this.queue.run(async (tx) => {
      await startDue(tx, this.queue); // they come first
      const record = await activeJob(tx, this.queue, id, token, "retryJob");
      const { priority = 0, attemptsMade = 0 } = record.job;
      const fields = { ...failureFields(fieldsToUpdate), attemptsMade: attemptsMade + 1 };
      await putBack(tx, this.queue, id, record, waitPlace(id, priority, lifo && priority === 0), fields);
    });
  }

  async extendLock(id: string, token: string, duration: number): Promise<number> {
    return (await this.queue.run((tx) => extendLock(tx, this.queue, id, token, duration))) ? 1 : 0;
  }

  async extendLocks(ids: string[], tokens: string[], duration: number): Promise<string[]> {
    const extended = await Promise.all(ids.map((id, index) => this.extendLock(id, tokens[index] ?? "", duration)));
    return ids.filter((_, index) => extended[index] === 0);
  }

  async moveStalledJobsToWait(): Promise<string[]> {
    const { stalledInterval = 30_000, maxStalledCount = 1 } = this.#options;
    await finishFlows(this.queue);
    return await this.#stalled.recover(this.queue, stalledInterval, maxStalledCount);
  }

  /** Waits until a job can start, or for so many seconds. */
  async waitForJob(seconds: number): Promise<{ member: string; score: number } | null> {
    await this.waitUntilReady();
    const { signal } = this.#interruption;
    const endAtMs = Date.now() + seconds * 1_000;
    while (!signal.aborted) {
      const nextAtMs = await nextStart(this.queue);
      const nowMs = Date.now();
      if (nextAtMs <= nowMs) return { member: "0", score: 0 };
      if (nowMs >= endAtMs) {
        this.queue.refresh(); // in case that something was missed
        return null;
      }
      await this.queue.change(Math.min(nextAtMs, endAtMs) - nowMs, signal);
    }
    return null;
  }

  // Changing jobs

  async retryFinishedJob(
    job: MinimalJob,
    state: "failed" | "completed",
    options: { readonly resetAttemptsMade?: boolean; readonly resetAttemptsStarted?: boolean } = {},
  ): Promise<void> {
    const forget: (keyof JobJson)[] = [];
    if (options.resetAttemptsMade) forget.push("attemptsMade");
    if (options.resetAttemptsStarted) forget.push("attemptsStarted");
    await this.queue.run((tx) => runAgain(tx, this.queue, job.id ?? "", state, forget, job.opts.lifo));
  }

  async retryFinishedJobs(
    state: "failed" | "completed" = "failed",
    count = 1_000,
    timestamp = Date.now(),
  ): Promise<number> {
    await runAllAgain(this.queue, state, count, timestamp);
    return 0; // there are no more
  }

  async promote(id: string): Promise<void> {
    await this.queue.run((tx) => promote(tx, this.queue, id));
  }

  async promoteJobs(count = 1_000): Promise<number> {
    await promoteAll(this.queue, count);
    return 0; // there are no more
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
        if (before !== undefined) tx.delete(this.queue.name(largeKey(before)));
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
    return await this.queue.run((tx) => leaveFlow(tx, this.queue, id, parentKey));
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
      const key = uniqueKey(this.queue, name);
      if ((await tx.get<Unique>(key))?.jobId !== jobId) return 0;
      tx.delete(key);
      return 1;
    });
  }

  async deleteDeduplicationKey(name: string): Promise<number> {
    const { found } = await (await this.#site.kv).delete(uniqueKey(this.queue, name));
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
      putScheduler(tx, this.queue, id, nextMillis, options, { data, opts }, jobOptions),
    );
  }

  async updateJobSchedulerNextMillis(
    id: string,
    nextMillis: number,
    _data: string,
    jobOptions: JobOptions,
    producerId?: string,
  ): Promise<string | null> {
    return await this.queue.run((tx) => continueScheduler(tx, this.queue, id, nextMillis, jobOptions, producerId));
  }

  async removeJobScheduler(id: string): Promise<number> {
    return (await this.queue.run((tx) => removeScheduler(tx, this.queue, id))) ? 0 : 1;
  }

  // Settings of the queue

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
    await this.queue.run(async (tx) => setLimit(tx, this.queue, Number.MAX_SAFE_INTEGER, expireTimeMs));
  }

  async removeRateLimitKey(): Promise<number> {
    return await this.queue.run(async (tx) => {
      const key = this.queue.name("limit");
      if ((await tx.get(key)) === undefined) return 0;
      tx.delete(key);
      return 1;
    });
  }

  async removeDeprecatedPriorityKey(): Promise<number> {
    return 0; // only Redis has had it
  }

  // Events

  async readEvents(after: string, timeoutMs: number): Promise<[string, [string, string[]][]][] | null> {
    await this.waitUntilReady();
    const events = (await this.#listener?.read(after, timeoutMs, this.#interruption.signal)) ?? [];
    if (events.length === 0) return null;
    return [[this.toKey("events"), events.map(({ id, fields }) => [id, Object.entries(fields).flat()])]];
  }

  async publishEvent(fields: Record<string, string | number>): Promise<string> {
    return await publish(this.queue, fields);
  }

  async trimEvents(maxLength: number): Promise<number> {
    return await trimEvents(this.queue, maxLength);
  }
}
