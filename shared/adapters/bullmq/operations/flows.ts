// Tracks the dependencies of flows: a parent waits until its children, in any queue, are finished.
//
//   child/PARENT/NODE   a child's outcome. NODE is the child's key, such as `bull:mail:7`
//
// The parent's record counts its unfinished children, and the failed ones that fail the parent.

import { jobError } from "../errors.ts";
import { numberOf } from "../options.ts";
import {
  type Child,
  childrenPrefix,
  type JobJson,
  type JobRecord,
  largeKey,
  type Outcome,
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
async function forParent(queue: QueueState, parents: QueueState, result: Result): Promise<Omit<Outcome, "state">> {
  if (result.largeResult === undefined) return { value: result.value };
  const largeResult = `${result.largeResult}-parent`;
  const text = await queue.getLarge(result.largeResult);
  if (text !== undefined) await parents.putLarge(largeResult, text);
  return { largeResult };
}

function childKey(parents: QueueState, parentId: string, node: string): string {
  return parents.keyOf(childrenPrefix(parentId) + node);
}

export function outcomesOf(child: Child | undefined): Outcome[] {
  if (!child) return [];
  const { earlier = [], ...latest } = child;
  return [latest, ...earlier];
}

/** Replaces the outcomes in these states. `unprocessed` stays first, where the others look for it. */
function changeChild(
  tx: Tx,
  parents: QueueState,
  key: string,
  child: Child | undefined,
  replaced: readonly Outcome["state"][],
  added?: Outcome,
): void {
  const outcomes = added ? [added] : [];
  for (const outcome of outcomesOf(child)) {
    const { state, largeResult } = outcome;
    if (state === added?.state || replaced.includes(state)) {
      if (largeResult !== undefined && largeResult !== added?.largeResult)
        tx.delete(parents.keyOf(largeKey(largeResult)));
    } else if (state === "unprocessed") outcomes.unshift(outcome);
    else outcomes.push(outcome);
  }
  const [latest, ...earlier] = outcomes;
  if (latest) tx.put(key, { ...latest, ...(earlier.length > 0 && { earlier }) } satisfies Child);
  else tx.delete(key);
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
  const outcome: Outcome = isDone
    ? { state: "processed", ...(await forParent(queue, parents, result)) }
    : { state: "unprocessed" };
  // A new parent has not counted a key that a deleted job with its id has left.
  const isLeftOver = tx.reads.get(jobKey(parents, parent.id))?.version === null && !tx.writes.has(key);
  const isCounted = child?.state === "unprocessed" && !isLeftOver;
  changeChild(tx, parents, key, child, [], outcome);
  const pending = (found.pending ?? 0) + (isDone || isCounted ? 0 : 1);
  tx.put(jobKey(parents, parent.id), { ...found, pending, hasChildren: true });
  if (JSON.stringify(before) !== JSON.stringify(parent))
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

  // Nothing reads the reason of a child that fails its parent.
  const details = outcome === "processed" || outcome === "ignored" ? await forParent(queue, parents, result) : {};
  changeChild(
    tx,
    parents,
    key,
    child,
    ["unprocessed"],
    outcome === "removed" ? undefined : { state: outcome, ...details },
  );
  const pending = (found.pending ?? 1) - 1;
  const record = { ...found, pending };
  if (outcome === "failed") {
    const deferredFailure = `child ${node} failed`;
    const isFailed = stateOf(found.place) === "failed";
    const job = isFailed ? found.job : { ...found.job, deferredFailure };
    const hadFailed = outcomesOf(child).some((earlier) => earlier.state === "failed");
    const failing = { ...record, job, broken: (found.broken ?? 0) + (hadFailed ? 0 : 1) };
    const isDelayed = stateOf(found.place) === "delayed";
    await release(tx, parents, parent.id, isDelayed ? { ...failing, job: { ...job, delay: 0 } } : failing, isDelayed);
  } else if (pending === 0 || (state === "failed" && parent.cpof)) await release(tx, parents, parent.id, record);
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
  changeChild(tx, parents, key, child, ["unprocessed"]);
  const record = { ...found, pending: (found.pending ?? 1) - 1 };
  tx.put(jobKey(parents, parent.id), record);
  const isReady = record.pending === 0 && !record.isHeld && stateOf(found.place) === "waiting-children";
  return isReady ? { parents, id: parent.id, record } : true;
}

/**
 * Enqueues a parent whose last child was removed. As on Redis, it goes first, whatever its delay
 * and priority.
 */
export async function wakeParent(tx: Tx, { parents, id, record }: Ready, isAnnounced = true): Promise<void> {
  const place = waitPlace(id, 0, true);
  await moveJob(tx, parents, id, record.place, { ...record, place });
  if (isAnnounced) emitState(tx, parents, id, place, "waiting-children");
}

/** Makes a reprocessed child a pending dependency again. @param from The state that it leaves */
export async function reattachToParent(
  tx: Tx,
  queue: QueueState,
  id: string,
  { parent }: JobJson,
  from: "completed" | "failed",
): Promise<void> {
  if (parent?.id === undefined) return;
  const parents = queue.registry.queue(parent.queueKey);
  const key = childKey(parents, parent.id, nodeKey(queue, id));
  const [child, found] = [await tx.get<Child>(key), await findJob(tx, parents, parent.id)];
  const states = from === "completed" ? (["processed"] as const) : (["failed", "ignored"] as const);
  const undone = states.find((state) => outcomesOf(child).some((outcome) => outcome.state === state));
  if (!undone || !found) return;
  changeChild(tx, parents, key, child, [undone], { state: "unprocessed" });
  const pending = (found.pending ?? 0) + (child?.state === "unprocessed" ? 0 : 1);
  const broken = (found.broken ?? 0) - (undone === "failed" ? 1 : 0);
  tx.put(jobKey(parents, parent.id), { ...found, pending, broken });
}

/** Writes a parent, and enqueues it if it was waiting for children and is not held. */
async function release(tx: Tx, queue: QueueState, id: string, record: JobRecord, isDelayed = false): Promise<void> {
  if ((stateOf(record.place) !== "waiting-children" && !isDelayed) || record.isHeld) {
    tx.put(jobKey(queue, id), record);
    return;
  }
  const [delay, priority] = [numberOf(record.job.delay), numberOf(record.job.priority)];
  const place = delay > 0 ? timePlace("delayed", id, tx.nowMs + delay) : waitPlace(id, priority, priority === 0);
  await moveJob(tx, queue, id, record.place, { ...record, place });
  emitState(tx, queue, id, place, "waiting-children");
}
