// Adds a job, or a part of a flow, within a transaction. Adding a job is idempotent by job id.

import { deduplicate } from "./deduplication.ts";
import { isJobError } from "../errors.ts";
import { attachToParent, hold, releaseIfReady } from "./flows.ts";
import { type NewJob, storeJob } from "./jobs.ts";
import type { JobRecord } from "../store/schema.ts";
import { expectToRun, findJob, jobKey } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

export interface FlowJob extends NewJob {
  /** Such as `bull:mail` */
  readonly queueKey: string;
}

/** Jobs to add, parents first, or parents whose children are all added, such as `bull:mail~7`. */
export type Step = { readonly add: readonly FlowJob[] } | { readonly release: readonly string[] };

/** The id of a job, or BullMQ's error code if it was rejected. */
export type Added = string | number;

/**
 * @param added Its timestamp is by the cluster's clock.
 * @returns the job's id, or that of the existing job if it is deduplicated
 */
export async function insertJob(tx: Tx, queue: QueueState, added: NewJob): Promise<string> {
  const { id, job } = added;
  const existing = added.isNumbered ? undefined : await tx.get<JobRecord>(jobKey(queue, id), "absent");
  if (existing) {
    await attachToParent(tx, queue, id, existing, job);
    if (added.hasChildren) await hold(tx, queue, id);
    expectToRun(tx, queue, id, existing);
    tx.event(queue.key, "duplicated", { jobId: id });
    tx.afterCommit(() => queue.sweep(id, { largeData: added.largeData }));
    return id;
  }
  const other = await deduplicate(tx, queue, added);
  if (other !== undefined) return other;
  await storeJob(tx, queue, added);
  return id;
}

export async function applyStep(tx: Tx, queue: QueueState, step: Step): Promise<Added[]> {
  const ids: Added[] = [];
  if ("add" in step)
    for (const { queueKey, ...job } of step.add) {
      try {
        ids.push(await insertJob(tx, queue.registry.queue(queueKey), job));
      } catch (error) {
        if (!isJobError(error)) throw error;
        ids.push(error.code);
        tx.afterCommit(() => queue.registry.queue(queueKey).sweep(job.id, { largeData: job.largeData }));
      }
    }
  else for (const name of step.release) await releaseIfReady(tx, ...parseParent(queue, name));
  return ids;
}

/** Ends a parent's hold, and leaves it waiting. */
export async function endHold(tx: Tx, queue: QueueState, name: string): Promise<void> {
  const [parents, id] = parseParent(queue, name);
  const found = await findJob(tx, parents, id);
  if (!found?.isHeld) return;
  const { isHeld: _, ...record } = found;
  tx.put(jobKey(parents, id), record);
}

function parseParent(queue: QueueState, name: string): [parents: QueueState, id: string] {
  const at = name.indexOf("~");
  return [queue.registry.queue(name.slice(0, at)), name.slice(at + 1)];
}
