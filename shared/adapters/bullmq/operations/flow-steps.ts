// Adds a flow that is too large for one transaction, so that it is added entirely or not at all.
//
//   PREFIX:~flow/ORDER/PROCESS/NUMBER   a step: jobs to add, or parents to release
//   PREFIX:~flow/ORDER/PROCESS/next     the cursor: how far the steps are applied
//
// The producer first stores all steps. Its commit point is the transaction that creates the cursor.
// Each transaction then applies some items and advances the cursor, so any process can continue.
// If the producer dies, a worker of any queue with that prefix finishes a flow that has a cursor,
// and discards one that has none.

import { KvError } from "../../../errors.ts";
import { utf8Bytes } from "../../../model/record.ts";
import { isTooLarge } from "../../../protocol/atomic.ts";
import { isTransient } from "../../../client/requests/retries/retry-transient.ts";
import { undefinedIfForbidden } from "../store/connection.ts";
import type { QueueState } from "../store/queue-state.ts";
import { nextOrder } from "../store/schema.ts";
import type { Tx } from "../store/transaction.ts";
import { type Added, applyStep, type FlowJob, type Step } from "./apply-step.ts";

/** A step ends before it exceeds either limit. */
export const STEP_ITEMS = 25;
const STEP_BYTES = 100_000;
/** Steps that are stored concurrently. */
const STORING_MAX = 16;
/** A worker continues a flow whose cursor has not moved for this long. */
const STALLED_MS = 3_000;
/** A worker discards a flow that still has no cursor at this age. */
const ABANDONED_MS = 60_000;
const CURSOR = "next";

/** Release 0.3.0 has neither `isStaged` nor a cursor: its steps count as committed. */
type StoredStep = Step & { readonly isStaged?: true };

interface Cursor {
  readonly step: number;
  /** Items of that step that are applied */
  readonly items: number;
  readonly steps: number;
  readonly movedAtMs: number;
}

/** The keys of one flow. */
interface Flow {
  readonly home: QueueState;
  /** `flow/ORDER/PROCESS/` */
  readonly name: string;
}

/** What one transaction has applied. */
interface Progress {
  readonly from: Cursor;
  readonly ids: readonly Added[];
  readonly isDone: boolean;
}

/** The queue without a name, which all queues with the same prefix share. */
function homeOf(queue: QueueState): QueueState {
  return queue.registry.queue(queue.key.slice(0, queue.key.lastIndexOf(":") + 1));
}

function stepName({ name }: Flow, step: number): string {
  return name + String(step).padStart(6, "0");
}

function stepKey(flow: Flow, step: number): string {
  return flow.home.keyOf(stepName(flow, step));
}

/** @param parents As in `Step` */
export async function addInSteps(
  root: QueueState,
  jobs: readonly FlowJob[],
  parents: readonly string[],
): Promise<Added[]> {
  const chunks = splitJobs(jobs);
  const steps: Step[] = chunks.map((add) => ({ add }));
  for (let at = 0; at < parents.length; at += STEP_ITEMS) steps.push({ release: parents.slice(at, at + STEP_ITEMS) });
  const flow = { home: homeOf(root), name: `flow/${nextOrder()}/${root.registry.process}/` };
  await storeSteps(flow, steps);

  // A job that another process adds keeps the id that it came with.
  const results: Added[][] = chunks.map((chunk) => chunk.map(({ id }) => id));
  let isCommitted = false;
  try {
    for await (const { from, ids } of applySteps(flow, steps.length)) {
      isCommitted = true;
      results[from.step]?.splice(from.items, ids.length, ...ids);
    }
  } catch (error) {
    // An error would make the caller add the flow again, although workers will finish this one.
    if (!isCommitted || !isTransient((error as Error).cause)) throw error;
  }
  return results.flat();
}

function splitJobs(jobs: readonly FlowJob[]): FlowJob[][] {
  const chunks: FlowJob[][] = [];
  let [chunk, chunkBytes] = [[] as FlowJob[], Infinity];
  for (const job of jobs) {
    const bytes = utf8Bytes(JSON.stringify(job));
    if (chunk.length === STEP_ITEMS || chunkBytes + bytes > STEP_BYTES) {
      [chunk, chunkBytes] = [[], 0];
      chunks.push(chunk);
    }
    chunk.push(job);
    chunkBytes += bytes;
  }
  return chunks;
}

async function storeSteps(flow: Flow, steps: readonly Step[]): Promise<void> {
  const store = async (step: Step, number: number): Promise<void> => {
    const text = JSON.stringify({ ...step, isStaged: true } satisfies StoredStep);
    await flow.home.put(stepName(flow, number), text);
  };
  // Step 0 comes first: a worker discards the flow by deleting it.
  await store(steps[0] as Step, 0);
  for (let at = 1; at < steps.length; at += STORING_MAX)
    await Promise.all(steps.slice(at, at + STORING_MAX).map((step, index) => store(step, at + index)));
}

/** @param steps Only for the producer, whose first transaction creates the cursor */
async function* applySteps(flow: Flow, steps?: number): AsyncGenerator<Progress> {
  let [most, toBegin] = [STEP_ITEMS, steps];
  for (;;) {
    const [items, begin] = [most, toBegin];
    let progress: Progress | undefined;
    try {
      progress = await flow.home.run(async (tx) => {
        const cursor = begin === undefined ? await cursorOf(tx, flow) : await firstCursor(tx, flow, begin);
        return cursor && (await advance(tx, flow, cursor, items));
      });
    } catch (error) {
      // A job's parent and its duplicate count, too, and their sizes are only known here.
      if (!isTooLarge(error) || most === 1) throw error;
      most = Math.ceil(most / 2);
      continue;
    }
    if (!progress) return;
    yield progress;
    if (progress.isDone) return;
    [most, toBegin] = [Math.min(most + 1, STEP_ITEMS), undefined];
  }
}

async function cursorOf(tx: Tx, { home, name }: Flow): Promise<Cursor | undefined> {
  return await tx.get<Cursor>(home.keyOf(name + CURSOR));
}

async function firstCursor(tx: Tx, flow: Flow, steps: number): Promise<Cursor> {
  if (await tx.get(stepKey(flow, 0))) return { step: 0, items: 0, steps, movedAtMs: tx.nowMs };
  throw new Error(`the flow was not stored within ${ABANDONED_MS / 1_000} s; nothing was added. Add it again`);
}

async function advance(tx: Tx, flow: Flow, from: Cursor, most: number): Promise<Progress> {
  const key = stepKey(flow, from.step);
  // A step may be missing, as after an operator's delete. That must not block the flow for ever.
  const step = (await tx.get<Step>(key)) ?? { release: [] };
  const end = from.items + most;
  const part =
    "add" in step ? { add: step.add.slice(from.items, end) } : { release: step.release.slice(from.items, end) };
  const ids = await applyStep(tx, flow.home, part);
  const isStepDone = end >= ("add" in step ? step.add : step.release).length;
  if (isStepDone) tx.delete(key);
  const next = isStepDone ? { step: from.step + 1, items: 0 } : { step: from.step, items: end };
  const isDone = next.step === from.steps;
  const cursor = flow.home.keyOf(flow.name + CURSOR);
  if (isDone) tx.delete(cursor);
  else tx.put(cursor, { ...next, steps: from.steps, movedAtMs: tx.nowMs } satisfies Cursor);
  return { from, ids, isDone };
}

/**
 * Finishes or discards the flows of producers that have died.
 * @param isOverdue Decides by a flow's age and its limit. Tests need not wait for that age.
 */
export async function resumeFlows(
  queue: QueueState,
  isClosed: () => boolean,
  isOverdue = (ageMs: number, limitMs: number): boolean => ageMs > limitMs,
): Promise<void> {
  const home = homeOf(queue);
  const flows = new Map<string, number[]>();
  for (const key of (await home.keys("flow/").catch(undefinedIfForbidden)) ?? []) {
    const at = key.lastIndexOf("/") + 1;
    const steps = flows.get(key.slice(0, at)) ?? [];
    flows.set(key.slice(0, at), steps);
    if (key.slice(at) !== CURSOR) steps.push(Number(key.slice(at)));
  }
  const failures: unknown[] = [];
  for (const [name, steps] of flows)
    await resume({ home, name }, steps, isClosed, isOverdue).catch((error: unknown) => {
      if (!(error instanceof KvError) || isTransient(error)) throw error;
      failures.push(error); // it must not block the other flows
    });
  if (failures.length > 0) throw failures[0];
}

/** @param steps The numbers of the stored steps, in order */
async function resume(
  flow: Flow,
  steps: readonly number[],
  isClosed: () => boolean,
  isOverdue: (ageMs: number, limitMs: number) => boolean,
): Promise<void> {
  const { home, name } = flow;
  const [first = 0] = steps;
  const action = await home.run(async (tx) => {
    const cursor = await tx.reread<Cursor>(home.keyOf(name + CURSOR));
    if (cursor) return isOverdue(tx.nowMs - cursor.movedAtMs, STALLED_MS) ? "continue" : "leave";
    if (!isOverdue(tx.nowMs - Number(name.split("/")[1]) / 1_000, ABANDONED_MS)) return "leave";
    const step = await tx.get<StoredStep>(stepKey(flow, first));
    if (!step) return "leave";
    if (step.isStaged) {
      tx.delete(stepKey(flow, first));
      return "discard";
    }
    const adopted = { step: first, items: 0, steps: (steps.at(-1) as number) + 1, movedAtMs: tx.nowMs };
    tx.put(home.keyOf(name + CURSOR), adopted satisfies Cursor);
    return "continue";
  });
  if (action === "discard") await home.deleteAll(steps.slice(1).map((step) => stepName(flow, step)));
  else if (action === "continue") for await (const _ of applySteps(flow)) if (isClosed()) return;
}
