// Flows: a job that waits until its children are finished. The children can be in other queues.
//
//   child/PARENT/NODE   a child, and what became of it. NODE is the child's name, such as `bull:mail:7`
//
// The parent's record counts the children that are not finished, and those whose failure lets the
// parent fail.

import { jobError } from "../errors.ts";
import {
  type Child,
  childrenPrefix,
  type JobJson,
  type JobRecord,
  largeKey,
  type Parent,
  stateOf,
  timePlace,
  waitPlace,
} from "../store/schema.ts";
import { findJob, jobKey, moveJob, nodeKey, tell } from "../store/job-state.ts";
import type { SharedQueue } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

/** What a job has ended with. A large result has a key in the job's queue. */
export interface Result {
  readonly value: string;
  readonly largeResult?: string | undefined;
}

/** The parent gets a copy of a large result, because the child may be removed before it. */
async function forParent(queue: SharedQueue, parents: SharedQueue, result: Result): Promise<Omit<Child, "state">> {
  if (result.largeResult === undefined) return { value: result.value };
  const largeResult = `${result.largeResult}-parent`;
  await parents.putLarge(largeResult, await queue.getLarge(result.largeResult));
  return { largeResult };
}

function childKey(parents: SharedQueue, parentId: string, node: string): string {
  return parents.name(childrenPrefix(parentId) + node);
}

/**
 * A job is added to a flow.
 * @param record The job as it is stored
 * @param job As somebody wants to add it: its parent may be another one
 */
export async function attachToParent(
  tx: Tx,
  queue: SharedQueue,
  id: string,
  record: JobRecord,
  { parent, parentKey }: JobJson,
): Promise<void> {
  if (parentKey === undefined || parent?.id === undefined) return;
  const parents = queue.site.queue(parent.queueKey);
  const found = await findJob(tx, parents, parent.id);
  if (!found) throw jobError("parentMissing", parentKey, "addJob");
  const { parent: before } = record.job;
  if (record.job.parentKey !== undefined && record.job.parentKey !== parentKey && before?.id !== undefined)
    if (await findJob(tx, queue.site.queue(before.queueKey), before.id))
      throw jobError("parentTaken", parentKey, "addJob");

  const isDone = stateOf(record.place) === "completed";
  const key = childKey(parents, parent.id, nodeKey(queue, id));
  const child = await tx.get<Child>(key, "absent");
  const result = { value: record.job.returnvalue ?? "null", largeResult: record.largeResult };
  tx.put(key, isDone ? { state: "processed", ...(await forParent(queue, parents, result)) } : { state: "unprocessed" });
  const wasPending = child?.state === "unprocessed" ? 1 : 0;
  const pending = (found.pending ?? 0) + (isDone ? 0 : 1) - wasPending;
  tx.put(jobKey(parents, parent.id), { ...found, pending, hasChildren: true });
  if (record.job.parentKey !== parentKey)
    tx.put(jobKey(queue, id), { ...record, job: { ...record.job, parent, parentKey } });
}

/**
 * A parent that is there already gets more children. It must not start before it has all of them.
 */
export async function hold(tx: Tx, parents: SharedQueue, id: string): Promise<void> {
  const record = await findJob(tx, parents, id);
  if (record && stateOf(record.place) === "waiting-children") tx.put(jobKey(parents, id), { ...record, isHeld: true });
}

/** The parent has all of its children. If they have finished already, it may start. */
export async function releaseIfReady(tx: Tx, parents: SharedQueue, id: string): Promise<void> {
  const found = await findJob(tx, parents, id);
  if (!found) return;
  const { isHeld: _, ...record } = found;
  if ((record.pending ?? 0) === 0) await release(tx, parents, id, record);
  else if (found.isHeld) tx.put(jobKey(parents, id), record);
}

/** A job has ended for good. Its parent may have waited for that. */
export async function childEnded(
  tx: Tx,
  queue: SharedQueue,
  id: string,
  { parent }: JobJson,
  state: "completed" | "failed",
  result: Result,
): Promise<void> {
  if (parent?.id === undefined) return;
  const outcome = state === "completed" ? "processed" : ofFailure(parent);
  if (!outcome) return;
  const parents = queue.site.queue(parent.queueKey);
  const node = nodeKey(queue, id);
  const key = childKey(parents, parent.id, node);
  const [child, found] = [await tx.get<Child>(key), await findJob(tx, parents, parent.id)];
  if (child?.state !== "unprocessed" || !found) return;

  if (outcome === "forgotten") tx.delete(key);
  else tx.put(key, { state: outcome, ...(await forParent(queue, parents, result)) });
  const pending = (found.pending ?? 1) - 1;
  const record = { ...found, pending };
  if (outcome === "failed") {
    const deferredFailure = `child ${node} failed`;
    const isFailed = stateOf(found.place) === "failed";
    const job = isFailed ? found.job : { ...found.job, deferredFailure };
    const failing = { ...record, job, broken: (found.broken ?? 0) + 1 };
    const isDelayed = stateOf(found.place) === "delayed";
    await release(tx, parents, parent.id, isDelayed ? { ...failing, job: { ...job, delay: 0 } } : failing, isDelayed);
  } else if (pending === 0 || parent.cpof) await release(tx, parents, parent.id, record);
  else tx.put(jobKey(parents, parent.id), record);
}

function ofFailure(parent: Parent): Child["state"] | "forgotten" | undefined {
  if (parent.fpof) return "failed";
  if (parent.cpof || parent.idof) return "ignored";
  return parent.rdof ? "forgotten" : undefined;
}

/** A parent that has no unfinished children left. */
export interface Ready {
  readonly parents: SharedQueue;
  readonly id: string;
  readonly record: JobRecord;
}

/**
 * Somebody removes a job, or takes it out of its flow.
 * @returns whether its parent has waited for it; the parent itself, if it waits for nobody else
 */
export async function detachFromParent(
  tx: Tx,
  queue: SharedQueue,
  id: string,
  { parent }: JobJson,
): Promise<boolean | Ready> {
  if (parent?.id === undefined) return false;
  const parents = queue.site.queue(parent.queueKey);
  const key = childKey(parents, parent.id, nodeKey(queue, id));
  const [child, found] = [await tx.get<Child>(key), await findJob(tx, parents, parent.id)];
  if (child?.state !== "unprocessed" || !found) return false;
  tx.delete(key);
  const record = { ...found, pending: (found.pending ?? 1) - 1 };
  tx.put(jobKey(parents, parent.id), record);
  const isReady = record.pending === 0 && !record.isHeld && stateOf(found.place) === "waiting-children";
  return isReady ? { parents, id: parent.id, record } : true;
}

/** A finished job runs again, so its parent waits for it again, if the parent still waits. */
export async function reattachToParent(tx: Tx, queue: SharedQueue, id: string, { parent }: JobJson): Promise<void> {
  if (parent?.id === undefined) return;
  const parents = queue.site.queue(parent.queueKey);
  const key = childKey(parents, parent.id, nodeKey(queue, id));
  const [child, found] = [await tx.get<Child>(key), await findJob(tx, parents, parent.id)];
  if (!child || !found || child.state === "unprocessed") return;
  tx.put(key, { state: "unprocessed" });
  if (child.largeResult !== undefined) tx.delete(parents.name(largeKey(child.largeResult)));
  const broken = (found.broken ?? 0) - (child.state === "failed" ? 1 : 0);
  tx.put(jobKey(parents, parent.id), { ...found, pending: (found.pending ?? 0) + 1, broken });
}

/** Writes a parent. If it has waited for its children, it may start now. */
export async function release(
  tx: Tx,
  queue: SharedQueue,
  id: string,
  record: JobRecord,
  isDelayed = false,
): Promise<void> {
  if ((stateOf(record.place) !== "waiting-children" && !isDelayed) || record.isHeld) {
    tx.put(jobKey(queue, id), record);
    return;
  }
  const { delay = 0, priority = 0 } = record.job;
  const place = delay > 0 ? timePlace("delayed", id, tx.nowMs + delay) : waitPlace(id, priority, priority === 0);
  await moveJob(tx, queue, id, record.place, { ...record, place });
  tell(tx, queue, id, place, "waiting-children");
}
