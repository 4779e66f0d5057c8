// Appends to and trims job logs. Each line is one key, `log/ID/NUMBER`.

import { allSettled } from "../../../all-settled.ts";
import { Batcher } from "../../../client/requests/queues/batcher.ts";
import { jobError } from "../errors.ts";
import { type JobRecord, logPrefix, nextOrder } from "../store/schema.ts";
import { findJob, jobKey } from "../store/job-state.ts";
import { isLarge } from "../store/limits.ts";
import type { QueueState } from "../store/queue-state.ts";
import { QUORUM } from "../store/transaction.ts";

/** @param keep How many lines to retain. 0: all. @returns the number of lines */
export async function addLog(queue: QueueState, id: string, row: string, keep: number): Promise<number> {
  await queue.syncClock();
  const line = logPrefix(id) + nextOrder();
  // A long line might not fit into one transaction with the job's record.
  const isSeparate = isLarge(row);
  if (isSeparate) await queue.registry.connection.retry((kv) => kv.putJson(queue.keyOf(line), row, QUORUM));
  const count = await queue.run(async (tx) => {
    const record = await findJob(tx, queue, id);
    if (!record) return undefined;
    const before = record.logs ?? (record.hasLogs ? (await queue.count(logPrefix(id))) - Number(isSeparate) : 0);
    const logs = Math.min(before + 1, keep || Infinity);
    tx.put(jobKey(queue, id), { ...record, hasLogs: true, logs } satisfies JobRecord);
    if (!isSeparate) tx.put(queue.keyOf(line), row);
    return before + 1;
  });
  if (count === undefined) {
    if (isSeparate) await queue.deleteAll([line]);
    throw jobError("jobMissing", id, "addLog");
  }
  if (!keep || count <= keep) return count;
  await deleteOlder(queue, id, keep);
  return keep;
}

/** @param keep How many of the latest lines to retain */
export async function clearLogs(queue: QueueState, id: string, keep: number): Promise<void> {
  await deleteOlder(queue, id, keep);
  await queue.run(async (tx) => {
    const record = await findJob(tx, queue, id);
    if (record?.logs !== undefined) tx.put(jobKey(queue, id), { ...record, logs: undefined });
  });
}

interface Trim {
  readonly id: string;
  readonly keep: number;
}

const TRIMS = new WeakMap<QueueState, Batcher<Trim, void>>();

/** Lines that are logged together share a trim. Otherwise each of them would delete all others. */
async function deleteOlder(queue: QueueState, id: string, keep: number): Promise<void> {
  const batcher = TRIMS.get(queue) ?? new Batcher((trims: readonly Trim[]) => trimAll(queue, trims));
  TRIMS.set(queue, batcher);
  await batcher.submit({ id, keep });
}

async function trimAll(queue: QueueState, trims: readonly Trim[]): Promise<PromiseSettledResult<void>[]> {
  const running = new Map<string, Promise<void>>();
  const share = (trim: Trim): Promise<void> => {
    const name = `${trim.keep} ${trim.id}`;
    const done = running.get(name) ?? trimOne(queue, trim);
    running.set(name, done);
    return done;
  };
  return await allSettled(trims.map(share));
}

async function trimOne(queue: QueueState, { id, keep }: Trim): Promise<void> {
  await queue.deleteAll((await queue.keys(logPrefix(id), { reverse: true })).slice(keep));
}
