// Compares a queue's index keys with its records, and repairs where they differ (job-state.ts).
//
// Nothing tells a process that an operator has deleted or restored keys. So each check for stalled
// jobs scrubs the next few keys of each list. Once a process has found damage, it takes large pages
// until it has seen the whole queue.

import { mapInChunks } from "../../common.ts";
import { childEnded } from "./flows.ts";
import { dropIfStale, findJobAt, indexIfMissing, nodeKey } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import { type Child, childrenPrefix, idOf, type JobRecord, stateOf } from "../store/schema.ts";

/** The check for stalled jobs reads all of `active/` anyway. */
const LISTS = ["job/", "wait/", "delayed/", "children/", "completed/", "failed/"];
const PAGE_KEYS = 50;
const DAMAGED_PAGE_KEYS = 10_000;
/** The rest of the current pass, and a whole one. */
const DAMAGED_PASSES = 2;

interface Cursor {
  readonly list: string;
  from: string;
  /** How often it still has to reach the end of the list with large pages. */
  passesLeft: number;
}

const cursorsOf = new WeakMap<QueueState, readonly Cursor[]>();

export async function scrub(queue: QueueState): Promise<void> {
  const cursors = cursorsOf.get(queue) ?? LISTS.map((list) => ({ list, from: "", passesLeft: 0 }));
  cursorsOf.set(queue, cursors);
  if (queue.hasFoundDamage) for (const cursor of cursors) cursor.passesLeft = DAMAGED_PASSES;
  queue.hasFoundDamage = false;
  await Promise.all(cursors.map((cursor) => scrubPage(queue, cursor)));
  await queue.reload();
}

async function scrubPage(queue: QueueState, cursor: Cursor): Promise<void> {
  const { list, from, passesLeft } = cursor;
  const limit = passesLeft > 0 ? DAMAGED_PAGE_KEYS : PAGE_KEYS;
  const keys = await queue.keys(list, { from, limit });
  const isEnd = keys.length < limit;
  cursor.from = isEnd ? "" : (keys.at(-1) as string).slice(list.length);
  if (isEnd) cursor.passesLeft = Math.max(0, passesLeft - 1);
  await mapInChunks(keys, (key) =>
    list === "job/" ? scrubJob(queue, key.slice(list.length)) : scrubPlace(queue, key),
  );
}

async function scrubPlace(queue: QueueState, place: string): Promise<void> {
  const id = idOf(place);
  if ((await queue.get<JobRecord>(`job/${id}`))?.place !== place) await dropIfStale(queue, id, place);
}

async function scrubJob(queue: QueueState, id: string): Promise<void> {
  const record = await queue.get<JobRecord>(`job/${id}`);
  if (!record) return;
  await indexIfMissing(queue, id, record.place);
  if (stateOf(record.place) === "completed") await tellParent(queue, id, record);
}

/** The parent may have been restored after its child had completed. */
async function tellParent(queue: QueueState, id: string, { job: { parent }, place }: JobRecord): Promise<void> {
  if (parent?.id === undefined) return;
  const parents = queue.registry.queue(parent.queueKey);
  if ((await parents.get<Child>(childrenPrefix(parent.id) + nodeKey(queue, id)))?.state !== "unprocessed") return;
  await queue.run(async (tx) => {
    const record = await findJobAt(tx, queue, place);
    if (!record) return;
    const { job, largeResult } = record;
    await childEnded(tx, queue, id, job, "completed", { value: job.returnvalue ?? "null", largeResult });
  });
}
