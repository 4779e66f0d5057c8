// Adds a job, unless it is there already, or a whole flow of jobs.

import { refuseDuplicate } from "./deduplication.ts";
import { isJobError } from "../errors.ts";
import { attachToParent, hold, releaseIfReady } from "./flows.ts";
import { type NewJob, storeJob } from "./jobs.ts";
import { type JobRecord, nextOrder } from "../store/schema.ts";
import { jobKey } from "../store/job-state.ts";
import type { SharedQueue } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

/** @returns the id of the job, or of the one that takes its place */
export async function addJob(tx: Tx, queue: SharedQueue, added: NewJob): Promise<string> {
  const { id, job } = added;
  const existing = added.isNumbered ? undefined : await tx.get<JobRecord>(jobKey(queue, id), "absent");
  if (existing) {
    await attachToParent(tx, queue, id, existing, job);
    if (added.hasChildren) await hold(tx, queue, id);
    tx.event(queue.key, "duplicated", { jobId: id });
    tx.afterwards(() => queue.sweep(id, { largeData: added.largeData }));
    return id;
  }
  const other = await refuseDuplicate(tx, queue, added);
  if (other !== undefined) return other;
  await storeJob(tx, queue, added);
  return id;
}

/** `flow/ORDER/PROCESS/NUMBER`: steps of a flow that is too large for one transaction. */
type Step = { readonly add: readonly FlowJob[] } | { readonly release: readonly string[] };

export interface FlowJob extends NewJob {
  /** Such as `bull:mail` */
  readonly queueKey: string;
}

/** A step has so many jobs, or bytes. */
const STEP_JOBS = 25;
const STEP_BYTES = 100_000;
/** A process that finds older steps goes on with the flow. */
const LEFT_ALONE_MS = 30_000;

/** The id of a job, or the code of the error that has kept it out of its flow. */
type Added = string | number;

/**
 * Adds jobs that wait for each other, parents first. None starts before all its children are there.
 */
export async function addFlow(queue: SharedQueue, jobs: readonly FlowJob[]): Promise<Added[]> {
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
      for (const step of steps) ids.push(...(await carryOut(tx, queue, step)));
      return ids;
    });

  const name = `flow/${nextOrder()}/${queue.site.process}/`;
  const keys = steps.map((_, number) => queue.name(name + String(number).padStart(6, "0")));
  // The last steps first: a process that finds the first one finds them all.
  for (const [index, key] of [...keys.entries()].toReversed()) await (await queue.site.kv).putJson(key, steps[index]);
  return await goOn(queue, keys);
}

/** Carries out the steps that are still there. */
async function goOn(queue: SharedQueue, keys: readonly string[]): Promise<Added[]> {
  const ids: Added[] = [];
  for (const key of keys) {
    const added = await queue.run(async (tx) => {
      const step = await tx.get<Step>(key);
      if (!step) return [];
      tx.delete(key);
      return await carryOut(tx, queue, step);
    });
    ids.push(...added);
  }
  return ids;
}

async function carryOut(tx: Tx, queue: SharedQueue, step: Step): Promise<Added[]> {
  const ids: Added[] = [];
  if ("add" in step)
    for (const { queueKey, ...job } of step.add) {
      try {
        ids.push(await addJob(tx, queue.site.queue(queueKey), job));
      } catch (error) {
        if (!isJobError(error)) throw error;
        ids.push(error.code);
      }
    }
  else
    for (const name of step.release) {
      const at = name.indexOf("~");
      await releaseIfReady(tx, queue.site.queue(name.slice(0, at)), name.slice(at + 1));
    }
  return ids;
}

/** Goes on with flows whose process has died while it added them. */
export async function finishFlows(queue: SharedQueue): Promise<void> {
  const keys = await queue.keys("flow/");
  const old = keys.filter((key) => Number(key.split("/")[1]) / 1_000 < Date.now() - LEFT_ALONE_MS);
  if (old.length > 0)
    await goOn(
      queue,
      old.map((key) => queue.name(key)),
    );
}
