// Tracks the dependencies of flows: a parent waits until its children, in any queue, are finished.
//
//   child/PARENT/NODE   a child's outcome. NODE is the child's key, such as `bull:mail:7`
//
// The parent's record counts its unfinished children, and the failed ones that fail the parent.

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
import { emitState, findJob, jobKey, moveJob, nodeKey } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";

/** A job's return value or failure reason. A large result has a key in the job's queue. */
export interface Result {
  readonly value: string;
  readonly largeResult?: string | undefined;
}

/** The parent gets a copy of a large result, because the child may be removed before it. */
async function forParent(queue: QueueState, parents: QueueState, result: Result): Promise<Omit<Child, "state">> {
  if (result.largeResult === undefined) return { value: result.value };
  const largeResult = `${result.largeResult}-parent`;
  await parents.putLarge(largeResult, await queue.getLarge(result.largeResult));
  return { largeResult };
}

function childKey(parents: QueueState, parentId: string, node: string): string {
  return parents.keyOf(childrenPrefix(parentId) + node);
}

/**
 * @param record The stored job
 * @param job The job being added, which may name a different parent
 */
export async function attachToParent(
  tx: Tx,
  queue: QueueState,
  id: string,
  record: JobRecord,
  { parent, parentKey }: JobJson,
): Promise<void> {
  if (parentKey === undefined || parent?.id === undefined) return;
  const parents = queue.registry.queue(parent.queueKey);
  const found = await findJob(tx, parents, parent.id);
  if (!found) throw jobError("parentMissing", parentKey, "addJob");
  const { parent: before } = record.job;
  if (record.job.parentKey !== undefined && record.job.parentKey !== parentKey && before?.id !== undefined)
    if (await findJob(tx, queue.registry.queue(before.queueKey), before.id))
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

/** Keeps an existing parent from starting while more children are added. */
export async function hold(tx: Tx, parents: QueueState, id: string): Promise<void> {
  const record = await findJob(tx, parents, id);
  if (record && stateOf(record.place) === "waiting-children") tx.put(jobKey(parents, id), { ...record, isHeld: true });
}

/** Ends the hold, and releases the parent if its children have already finished. */
export async function releaseIfReady(tx: Tx, parents: QueueState, id: string): Promise<void> {
  const found = await findJob(tx, parents, id);
  if (!found) return;
  const { isHeld: _, ...record } = found;
  if ((record.pending ?? 0) === 0) await release(tx, parents, id, record);
  else if (found.isHeld) tx.put(jobKey(parents, id), record);
}

/** Records a child's final outcome, and releases the parent if that outcome unblocks it. */
export async function childEnded(
  tx: Tx,
  queue: QueueState,
  id: string,
  { parent }: JobJson,
  state: "completed" | "failed",
  result: Result,
): Promise<void> {
  if (parent?.id === undefined) return;
  const outcome = state === "completed" ? "processed" : ofFailure(parent);
  if (!outcome) return;
  const parents = queue.registry.queue(parent.queueKey);
  const node = nodeKey(queue, id);
  const key = childKey(parents, parent.id, node);
  const [child, found] = [await tx.get<Child>(key), await findJob(tx, parents, parent.id)];
  if (child?.state !== "unprocessed" || !found) return;

  if (outcome === "removed") tx.delete(key);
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

function ofFailure(parent: Parent): Child["state"] | "removed" | undefined {
  if (parent.fpof) return "failed";
  if (parent.cpof || parent.idof) return "ignored";
  return parent.rdof ? "removed" : undefined;
}

/** A parent that has no unfinished children left. */
export interface Ready {
  readonly parents: QueueState;
  readonly id: string;
  readonly record: JobRecord;
}

/**
 * Removes a child from its parent's dependencies.
 * @returns whether the parent was waiting for it; or the parent, if it is now ready
 */
export async function detachFromParent(
  tx: Tx,
  queue: QueueState,
  id: string,
  { parent }: JobJson,
): Promise<boolean | Ready> {
  if (parent?.id === undefined) return false;
  const parents = queue.registry.queue(parent.queueKey);
  const key = childKey(parents, parent.id, nodeKey(queue, id));
  const [child, found] = [await tx.get<Child>(key), await findJob(tx, parents, parent.id)];
  if (child?.state !== "unprocessed" || !found) return false;
  tx.delete(key);
  const record = { ...found, pending: (found.pending ?? 1) - 1 };
  tx.put(jobKey(parents, parent.id), record);
  const isReady = record.pending === 0 && !record.isHeld && stateOf(found.place) === "waiting-children";
  return isReady ? { parents, id: parent.id, record } : true;
}

/** Makes a reprocessed child a pending dependency again. */
export async function reattachToParent(tx: Tx, queue: QueueState, id: string, { parent }: JobJson): Promise<void> {
  if (parent?.id === undefined) return;
  const parents = queue.registry.queue(parent.queueKey);
  const key = childKey(parents, parent.id, nodeKey(queue, id));
  const [child, found] = [await tx.get<Child>(key), await findJob(tx, parents, parent.id)];
  if (!child || !found || child.state === "unprocessed") return;
  tx.put(key, { state: "unprocessed" });
  if (child.largeResult !== undefined) tx.delete(parents.keyOf(largeKey(child.largeResult)));
  const broken = (found.broken ?? 0) - (child.state === "failed" ? 1 : 0);
  tx.put(jobKey(parents, parent.id), { ...found, pending: (found.pending ?? 0) + 1, broken });
}

/** Writes a parent, and enqueues it if it was waiting for children and is not held. */
export async function release(
  tx: Tx,
  queue: QueueState,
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
  emitState(tx, queue, id, place, "waiting-children");
}
