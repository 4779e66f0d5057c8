// Appends to and trims job logs. Each line is one key, `log/ID/NUMBER`.

import { jobError } from "../errors.ts";
import { type JobRecord, logPrefix, nextOrder } from "../store/schema.ts";
import { findJob, jobKey } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";

/** @param keep How many lines to retain. Default: all. @returns the number of lines */
export async function addLog(queue: QueueState, id: string, row: string, keep: number | undefined): Promise<number> {
  const count = await queue.run(async (tx) => {
    const record = await findJob(tx, queue, id);
    if (!record) throw jobError("jobMissing", id, "addLog");
    const before = record.logs ?? (record.hasLogs ? (await queue.keys(logPrefix(id))).length : 0);
    const logs = Math.min(before + 1, keep || Infinity);
    tx.put(jobKey(queue, id), { ...record, hasLogs: true, logs } satisfies JobRecord);
    tx.put(queue.keyOf(logPrefix(id) + nextOrder()), row);
    return before + 1;
  });
  if (!keep || count <= keep) return count;
  await deleteOlder(queue, id, keep);
  return keep;
}

/** @param keep How many of the latest lines to retain */
export async function clearLogs(queue: QueueState, id: string, keep = 0): Promise<void> {
  await deleteOlder(queue, id, keep);
  await queue.run(async (tx) => {
    const record = await findJob(tx, queue, id);
    if (record?.logs !== undefined) tx.put(jobKey(queue, id), { ...record, logs: undefined });
  });
}

async function deleteOlder(queue: QueueState, id: string, keep: number): Promise<void> {
  await queue.deleteAll((await queue.keys(logPrefix(id), { reverse: true })).slice(keep));
}
