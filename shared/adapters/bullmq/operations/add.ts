// Adds jobs and flows. A flow is one transaction if it fits, and otherwise a series of steps
// (flow-steps.ts). No parent starts before all its children are added.

import { unlessTooLarge } from "../store/limits.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";
import { type Added, applyStep, endHold, type FlowJob, insertJob } from "./apply-step.ts";
import { addInSteps, STEP_ITEMS } from "./flow-steps.ts";
import type { NewJob } from "./jobs.ts";

export type { FlowJob };

/** @returns the job's id, or that of the existing job if it is deduplicated */
export async function addJob(tx: Tx, queue: QueueState, added: NewJob): Promise<string> {
  const id = added.isNumbered ? await queue.ids.validated(tx, added.id) : added.id;
  return await insertJob(tx, queue, inClusterTime(queue, id === added.id ? added : { ...added, id }));
}

/** BullMQ stamps a job by the local clock, and its delay counts from that timestamp. */
function inClusterTime<Job extends NewJob>({ clock }: QueueState, added: Job): Job {
  const { job } = added;
  // The clock may have jumped while the job waited for its transaction.
  const isStale = clock.hasLocalJumped && !("timestamp" in job.opts);
  const timestamp = isStale ? clock.nowMs() : clock.fromLocal(job.timestamp);
  return timestamp === job.timestamp ? added : { ...added, job: { ...job, timestamp } };
}

/** @param jobs Parents first */
export async function addFlow(queue: QueueState, jobs: readonly FlowJob[]): Promise<Added[]> {
  if (jobs[0] === undefined) return [];
  const root = queue.registry.queue(jobs[0].queueKey);
  const parents = jobs.filter(({ hasChildren }) => hasChildren).map(({ queueKey, id }) => `${queueKey}~${id}`);
  const outer = parentOf(jobs[0]);
  if (outer !== undefined) parents.push(outer);
  if (jobs.length <= STEP_ITEMS) {
    const ids = await unlessTooLarge(root.run((tx) => addAtOnce(tx, root, jobs, parents)));
    if (ids) return ids;
  }
  await root.syncClock();
  const stamped = jobs.map((job) => inClusterTime(root, job));
  return await addInSteps(root, stamped, parents);
}

async function addAtOnce(
  tx: Tx,
  root: QueueState,
  jobs: readonly FlowJob[],
  parents: readonly string[],
): Promise<Added[]> {
  const ids = await applyStep(tx, root, { add: jobs.map((job) => inClusterTime(root, job)) });
  // As with Redis, the parent of a rejected child keeps waiting.
  const bereft = new Set(jobs.filter((_, index) => typeof ids[index] === "number").map((job) => parentOf(job)));
  for (const name of parents) if (bereft.has(name)) await endHold(tx, root, name);
  await applyStep(tx, root, { release: parents.filter((name) => !bereft.has(name)) });
  return ids;
}

function parentOf({ job: { parent } }: FlowJob): string | undefined {
  return parent?.id === undefined ? undefined : `${parent.queueKey}~${parent.id}`;
}
