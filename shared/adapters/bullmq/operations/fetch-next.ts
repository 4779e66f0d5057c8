// Ends a worker's job and claims its next one: BullMQ's `fetchNext`.
//
// Both usually share a transaction. If that would be too large, the claim follows separately.

import { type Claimed, type Claimer, claimJob, claimNext, type Finish, finishJob } from "./claim-and-finish.ts";
import { emitDrained } from "./drained.ts";
import { countFinished } from "./metrics.ts";
import { unlessTooLarge } from "../store/limits.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { JobRecord } from "../store/schema.ts";
import type { Tx } from "../store/transaction.ts";

interface Left {
  /** The transaction in which the job has left the active state */
  readonly tx: Tx;
  /** Its record from before */
  readonly record: JobRecord;
  readonly claimed?: Claimed | undefined;
}

/** @param pointsMax The minutes of metrics to retain. 0: none */
export async function finishAndClaim(
  queue: QueueState,
  finish: Finish,
  claimer: Claimer | undefined,
  pointsMax: number,
): Promise<Left> {
  const left = await leaveAndClaim(queue, claimer, async (tx) => {
    const record = await finishJob(tx, queue, finish);
    if (pointsMax > 0) await countFinished(tx, queue, finish.state, pointsMax);
    if (!claimer) await emitDrained(tx, queue);
    return record;
  });
  // The job's id is free again, and a new job with that id must not meet the old one's keys.
  if (!finish.isKept && (left.record.hasLogs || left.record.hasChildren)) await queue.swept();
  return left;
}

/** @param leave Moves the job out of the active state, and returns its record from before. */
export async function leaveAndClaim(
  queue: QueueState,
  claimer: Claimer | undefined,
  leave: (tx: Tx) => Promise<JobRecord>,
): Promise<Left> {
  const alone = async (tx: Tx): Promise<Left> => ({ tx, record: await leave(tx) });
  if (!claimer) return await queue.run(alone);
  const together = async (tx: Tx): Promise<Left> => {
    const record = await leave(tx);
    if (tx.isContended) return { tx, record };
    const { parent, deduplicationId } = record.job;
    const claimed = await claimJob(tx, queue, claimer, parent !== undefined || deduplicationId !== undefined);
    if (claimed?.isEmpty) await emitDrained(tx, queue);
    return { tx, record, claimed };
  };
  const left = (await unlessTooLarge(queue.run(together))) ?? (await queue.run(alone));
  if (left.claimed || left.tx.isContended) return left; // under contention, the worker claims by itself
  try {
    const claimed = await claimNext(queue, claimer);
    if (claimed.isEmpty) await queue.run((tx) => emitDrained(tx, queue));
    return { ...left, claimed };
  } catch {
    return left; // the job has ended, and the worker's next claim reports the error
  }
}
