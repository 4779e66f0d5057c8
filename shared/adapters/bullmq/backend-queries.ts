// The read-only half of BullMQ's backend interface: job states, counts, ranges, dependencies,
// schedulers and queue metadata. Queries read the cluster directly, outside any transaction.

import { BackendLifecycle } from "./backend-lifecycle.ts";
import { type Holder } from "./operations/deduplication.ts";
import { activeCount, countJobs, countPriority, listChildren, listJobs, readJob, readLogs } from "./operations/list.ts";
import { readMetrics } from "./operations/metrics.ts";
import { type Child, type JobRecord, stateOf, timeText, type WholeJob, holderName } from "./store/schema.ts";
import { numberOf, rangeOf } from "./options.ts";
import { parseNode } from "./operations/remove.ts";
import { readScheduler, type Scheduler } from "./operations/schedulers.ts";
import { type RateLimit } from "./operations/claim-and-finish.ts";

type JobState = ReturnType<typeof stateOf> extends infer State ? Exclude<State, "wait"> | "waiting" | "unknown" : never;

interface Page {
  readonly cursor?: number;
  readonly count?: number;
}
interface DependencyOptions {
  readonly processed?: Page;
  readonly unprocessed?: Page;
  readonly ignored?: Page;
  readonly failed?: Page;
}
interface Dependencies {
  processed?: Record<string, unknown>;
  nextProcessedCursor?: number;
  unprocessed?: string[];
  nextUnprocessedCursor?: number;
  ignored?: Record<string, unknown>;
  nextIgnoredCursor?: number;
  failed?: string[];
  nextFailedCursor?: number;
}

/** Redis's `PTTL` reply for a missing key. */
const NO_LIMIT = -2;
export abstract class BackendQueries extends BackendLifecycle {
  get qualifiedName(): string {
    return this.queue.key;
  }

  toKey(type: string): string {
    return `${this.qualifiedName}:${type}`;
  }

  // Jobs

  async getJobData(id: string): Promise<WholeJob | undefined> {
    const record = await this.queue.get<JobRecord>(`job/${id}`);
    return record && (await readJob(this.queue, id, record));
  }

  async getState(id: string): Promise<JobState> {
    const record = await this.queue.get<JobRecord>(`job/${id}`);
    if (!record) return "unknown";
    const state = stateOf(record.place);
    return state === "wait" ? "waiting" : state;
  }

  async isJobInState(state: string, id: string): Promise<boolean> {
    const record = await this.queue.get<JobRecord>(`job/${id}`);
    return record !== undefined && stateOf(record.place) === (state === "waiting" ? "wait" : state);
  }

  async isFinished(id: string, returnValue = false): Promise<number | [number, string]> {
    const record = await this.queue.get<JobRecord>(`job/${id}`);
    const state = record && stateOf(record.place);
    const code = !state ? -1 : state === "completed" ? 1 : state === "failed" ? 2 : 0;
    if (!returnValue) return code;
    if (!record) return [code, `Missing key for job ${this.toKey(id)}. isFinished`];
    const job: Partial<WholeJob> = await readJob(this.queue, id, record);
    return [code, (code === 1 ? job.returnvalue : job.failedReason) ?? ""];
  }

  async isMaxed(): Promise<boolean> {
    const { concurrency } = await this.queue.meta();
    return concurrency !== undefined && (await activeCount(this.queue)) >= Number(concurrency);
  }

  async getCounts(types: readonly string[], delayedBeforeMs?: number): Promise<number[]> {
    return await Promise.all(
      types.map((type) => {
        const to =
          type === "delayed" && delayedBeforeMs !== undefined
            ? timeText(this.queue.clock.fromLocal(delayedBeforeMs))
            : undefined;
        return countJobs(this.queue, type, to);
      }),
    );
  }

  async getCountsPerPriority(priorities: readonly number[]): Promise<number[]> {
    return await Promise.all(priorities.map((priority) => countPriority(this.queue, numberOf(priority))));
  }

  async getRanges(types: readonly string[], start = 0, end = 1, asc = false): Promise<[string][]> {
    const lists = await Promise.all(
      types.map(async (type) => {
        const ids = await listJobs(this.queue, type, start, end, asc);
        // BullMQ reverses these itself, because Redis stores them as lists.
        return asc && ["wait", "waiting", "active", "paused"].includes(type) ? ids.toReversed() : ids;
      }),
    );
    return lists as [string][]; // BullMQ's type says one id per list, but means any number
  }

  async getJobLogs(id: string, start: number, end: number, asc: boolean): Promise<{ logs: string[]; count: number }> {
    return await readLogs(this.queue, id, start, end, asc);
  }

  async getMetrics(type: "completed" | "failed", start = 0, end = -1): Promise<[string[], string[], number]> {
    return await readMetrics(this.queue, type, start, end);
  }

  // Flows

  async getDependencyCounts(id: string, types: readonly string[]): Promise<number[]> {
    const children = await listChildren(this.queue, id, false);
    return types.map((type) => children.filter(([, { state }]) => state === type).length);
  }

  async getProcessedChildrenValues(id: string): Promise<Record<string, string>> {
    return valuesOf(await listChildren(this.queue, id), "processed");
  }

  async getIgnoredChildrenFailures(id: string): Promise<Record<string, string>> {
    return valuesOf(await listChildren(this.queue, id), "ignored");
  }

  async getDependencies(id: string, options: DependencyOptions = {}): Promise<Dependencies> {
    const children = await listChildren(this.queue, id);
    const nodes = (state: string): string[] =>
      children.filter(([, child]) => child.state === state).map(([node]) => node);
    const { processed, unprocessed, ignored, failed } = options;
    const processedValues = parsed(valuesOf(children, "processed"));
    const ignoredValues = valuesOf(children, "ignored");
    if (!processed && !unprocessed && !ignored && !failed)
      return {
        processed: processedValues,
        unprocessed: nodes("unprocessed"),
        failed: nodes("failed"),
        ignored: ignoredValues,
      };
    const page = <Item>(items: readonly Item[], { cursor = 0, count = 20 }: Page): [Item[], number] => {
      const end = cursor + count;
      return [items.slice(cursor, end), end < items.length ? end : 0];
    };
    const result: Dependencies = {};
    if (processed) {
      const [some, next] = page(Object.entries(processedValues), processed);
      Object.assign(result, { processed: Object.fromEntries(some), nextProcessedCursor: next });
    }
    if (unprocessed) {
      const [some, next] = page(nodes("unprocessed"), unprocessed);
      Object.assign(result, { unprocessed: some, nextUnprocessedCursor: next });
    }
    if (ignored) {
      const [some, next] = page(Object.entries(ignoredValues), ignored);
      Object.assign(result, { ignored: Object.fromEntries(some), nextIgnoredCursor: next });
    }
    if (failed) {
      const [some, next] = page(nodes("failed"), failed);
      Object.assign(result, { failed: some, nextFailedCursor: next });
    }
    return result;
  }

  /** @param key Such as `bull:mail:7:processed`, or `…:dependencies` for unfinished children */
  async paginate(
    key: string,
    { start, end, fetchJobs = false }: { readonly start: number; readonly end: number; readonly fetchJobs?: boolean },
  ): Promise<{ cursor: string; items: { id: string; v?: unknown }[]; total: number; jobs?: WholeJob[] }> {
    const at = key.lastIndexOf(":");
    const isProcessed = key.slice(at + 1) === "processed";
    const id = key.slice(this.qualifiedName.length + 1, at);
    const all = (await listChildren(this.queue, id)).filter(
      ([, { state }]) => state === (isProcessed ? "processed" : "unprocessed"),
    );
    const chosen = rangeOf(all, start, end);
    const items = chosen.map(([node, { value = "null" }]) =>
      isProcessed ? { id: node, v: JSON.parse(value) as unknown } : { id: node },
    );
    const jobs = fetchJobs
      ? await Promise.all(
          chosen.map(async ([node]) => {
            const { queue, id: childId } = parseNode(this.queue, node);
            const record = await queue.get<JobRecord>(`job/${childId}`);
            return record && (await readJob(queue, childId, record));
          }),
        )
      : [];
    return { cursor: "0", items, total: all.length, jobs: jobs.filter((job) => job !== undefined) };
  }

  // Job schedulers

  async getJobScheduler(id: string): Promise<[string[] | null, string | null]> {
    const scheduler = await this.queue.get<Scheduler>(`scheduler/${id}`);
    return scheduler
      ? [Object.entries(await readScheduler(this.queue, scheduler)).flat(), String(scheduler.next)]
      : [null, null];
  }

  async isJobScheduler(id: string): Promise<boolean> {
    return (await this.queue.get(`scheduler/${id}`)) !== undefined;
  }

  async getJobSchedulerData(id: string): Promise<Record<string, string>> {
    const scheduler = await this.queue.get<Scheduler>(`scheduler/${id}`);
    return scheduler ? await readScheduler(this.queue, scheduler) : {};
  }

  async getJobSchedulersRange(start: number, end: number, asc: boolean): Promise<string[]> {
    const keys = await this.queue.keys("scheduler/");
    const found = await Promise.all(
      keys.map(async (key) => ({ key, next: (await this.queue.get<Scheduler>(key))?.next })),
    );
    const ordered = found.toSorted((one, other) => (one.next ?? 0) - (other.next ?? 0));
    if (!asc) ordered.reverse();
    const chosen = rangeOf(ordered, start, end);
    return chosen.flatMap(({ key, next = 0 }) => [key.slice("scheduler/".length), String(next)]);
  }

  async getJobSchedulersCount(): Promise<number> {
    return await this.queue.count("scheduler/");
  }

  // Queue metadata

  async getQueueMeta(): Promise<Record<string, string>> {
    return textsOf(await this.queue.meta());
  }

  async getQueueMetaField(field: string): Promise<string | null> {
    return textsOf(await this.queue.meta())[field] ?? null;
  }

  async getQueueMetaFields(fields: string[]): Promise<(string | null)[]> {
    const meta = textsOf(await this.queue.meta());
    return fields.map((field) => meta[field] ?? null);
  }

  async hasQueueMetaField(field: string): Promise<boolean> {
    return field in (await this.queue.meta());
  }

  async getRateLimitTtl(maxJobs?: number): Promise<number> {
    await this.queue.syncClock();
    const { max } = await this.queue.meta();
    const most = numberOf(maxJobs) || numberOf(max);
    const limit = await this.queue.get<RateLimit>("limit");
    const leftMs = (limit?.until ?? 0) - this.queue.clock.nowMs();
    if (!limit || leftMs <= 0) return most > 0 ? 0 : NO_LIMIT;
    return limit.count >= most ? leftMs : 0;
  }

  async getDeduplicationJobId(name: string): Promise<string | null> {
    await this.queue.syncClock();
    const holder = await this.queue.get<Holder>(holderName(name));
    return holder && (holder.until ?? Infinity) > this.queue.clock.nowMs() ? holder.jobId : null;
  }
}

function valuesOf(children: readonly [string, Child][], state: Child["state"]): Record<string, string> {
  return Object.fromEntries(
    children.filter(([, child]) => child.state === state).map(([node, { value = "null" }]) => [node, value]),
  );
}

function textsOf(meta: object): Record<string, string> {
  return Object.fromEntries(Object.entries(meta).map(([name, value]) => [name, String(value)]));
}

function parsed(values: Record<string, string>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(values).map(([name, value]) => [name, JSON.parse(value) as unknown]));
}
