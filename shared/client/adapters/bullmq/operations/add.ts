// Adds jobs and flows. Adding a job is idempotent by job id.
//
// A flow that is too large for one transaction is first stored as a list of steps. Each step is
// applied and deleted atomically, so a worker can resume the flow if its producer dies.

import { deduplicate } from "./deduplication.ts";
import { isJobError } from "../errors.ts";
import { attachToParent, hold, releaseIfReady } from "./flows.ts";
import { type NewJob, storeJob } from "./jobs.ts";
import { type JobRecord, nextOrder } from "../store/schema.ts";
import { jobKey } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

/** @returns the job's id, or that of the existing job if it is deduplicated */
export async function addJob(tx: Tx, queue: QueueState, added: NewJob): Promise<string> {
  const { id, job } = added;
  const existing = added.isNumbered ? undefined : await tx.get<JobRecord>(jobKey(queue, id), "absent");
  if (existing) {
    await attachToParent(tx, queue, id, existing, job);
    if (added.hasChildren) await hold(tx, queue, id);
    tx.event(queue.key, "duplicated", { jobId: id });
    tx.afterCommit(() => queue.sweep(id, { largeData: added.largeData }));
    return id;
  }
  const other = await deduplicate(tx, queue, added);
  if (other !== undefined) return other;
  await storeJob(tx, queue, added);
  return id;
}

/** `flow/ORDER/PROCESS/NUMBER` */
type Step = { readonly add: readonly FlowJob[] } | { readonly release: readonly string[] };

export interface FlowJob extends NewJob {
  /** Such as `bull:mail` */
  readonly queueKey: string;
}

/** A step ends when it reaches either limit. */
const STEP_JOBS = 25;
const STEP_BYTES = 100_000;
/** Older steps count as abandoned by their producer. */
const ABANDONED_MS = 30_000;

/** The id of a job, or BullMQ's error code if it was rejected. */
type Added = string | number;

/** Adds a flow, parents first. No parent starts before all its children are added. */
export async function addFlow(queue: QueueState, jobs: readonly FlowJob[]): Promise<Added[]> {
  const parents = jobs.filter(({ hasChildren }) => hasChildren).map(({ queueKey, id }) => `${queueKey}~${id}`);
  const { parent } = jobs[0]?.job ?? {};
  if (parent?.id !== undefined) parents.push(`${parent.queueKey}~${parent.id}`);
  const steps: Step[] = [];
  for (let start = 0; start < jobs.length;) {
    let [end, bytes] = [start, 0];
    while (end < jobs.length && end - start < STEP_JOBS && (end === start || bytes < STEP_BYTES))
      bytes += JSON.stringify(jobs[end++]).length;
    steps.push({ add: jobs.slice(start, end) });
    start = end;
  }
  for (let at = 0; at < parents.length; at += STEP_JOBS) steps.push({ release: parents.slice(at, at + STEP_JOBS) });
  if (steps.length <= 2)
    return await queue.run(async (tx) => {
      const ids: Added[] = [];
      for (const step of steps) ids.push(...(await applyStep(tx, queue, step)));
      return ids;
    });

  const name = `flow/${nextOrder()}/${queue.registry.process}/`;
  const keys = steps.map((_, number) => queue.keyOf(name + String(number).padStart(6, "0")));
  // Written in reverse: if the first step exists, all of them do.
  for (const [index, key] of [...keys.entries()].toReversed())
    await (await queue.registry.kv).putJson(key, steps[index]);
  return await applySteps(queue, keys);
}

/** Skips steps that another process has already applied. */
async function applySteps(queue: QueueState, keys: readonly string[]): Promise<Added[]> {
  const ids: Added[] = [];
  for (const key of keys) {
    const added = await queue.run(async (tx) => {
      const step = await tx.get<Step>(key);
      if (!step) return [];
      tx.delete(key);
      return await applyStep(tx, queue, step);
    });
    ids.push(...added);
  }
  return ids;
}

async function applyStep(tx: Tx, queue: QueueState, step: Step): Promise<Added[]> {
  const ids: Added[] = [];
  if ("add" in step)
    for (const { queueKey, ...job } of step.add) {
      try {
        ids.push(await addJob(tx, queue.registry.queue(queueKey), job));
      } catch (error) {
        if (!isJobError(error)) throw error;
        ids.push(error.code);
      }
    }
  else
    for (const name of step.release) {
      const at = name.indexOf("~");
      await releaseIfReady(tx, queue.registry.queue(name.slice(0, at)), name.slice(at + 1));
    }
  return ids;
}

export async function resumeFlows(queue: QueueState): Promise<void> {
  const keys = await queue.keys("flow/");
  const old = keys.filter((key) => Number(key.split("/")[1]) / 1_000 < queue.clock.nowMs() - ABANDONED_MS);
  if (old.length > 0)
    await applySteps(
      queue,
      old.map((key) => queue.keyOf(key)),
    );
}
