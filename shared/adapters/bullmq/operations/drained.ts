// Emits `drained` when a job finishes and no other is waiting or active, in any process.
//
// A process that works alone decides from its caches. Only if another one may hold locks does it
// scan for them, so a queue with one worker process pays no round trip.

import type { QueueState } from "../store/queue-state.ts";
import type { Locks } from "../store/schema.ts";
import type { Tx } from "../store/transaction.ts";

export async function emitDrained(tx: Tx, queue: QueueState): Promise<void> {
  await queue.waiting.load(queue.candidateCount(tx));
  if (queue.nextPlaces(tx).length > 0 && queue.subscription.isLive) return;
  if (hasEntries(await tx.get<Locks>(queue.keyOf(queue.activePlace), "absent"))) return;
  for (const [key, { value }] of tx.writes) {
    if (key.startsWith(queue.keyOf("wait/")) && value !== undefined) return;
    if (key.startsWith(queue.keyOf("active/")) && hasEntries(value)) return;
  }
  if (!queue.mayHaveOtherLocks || (await isEmpty(queue, tx))) tx.event(queue.key, "drained");
  // Two processes that finish concurrently each see the other's job. The later scan sees neither.
  else tx.afterCommit(() => queue.inBackground(emitIfEmpty(queue)));
}

async function emitIfEmpty(queue: QueueState): Promise<void> {
  if (!(await isEmpty(queue))) return;
  await queue.run(async (tx) => {
    if (queue.waiting.first === undefined) tx.event(queue.key, "drained");
  });
}

/** @param tx Has emptied the keys that it writes */
async function isEmpty(queue: QueueState, tx?: Tx): Promise<boolean> {
  const limit = (tx?.writes.size ?? 0) + 1;
  const isLeft = (place: string): boolean => !tx?.writes.has(queue.keyOf(place));
  // A claim that is announced during the scan sets it again.
  queue.mayHaveOtherLocks = !queue.subscription.isLive;
  let isFound = true;
  try {
    // In this order, because jobs move from the first list to the second.
    if (!queue.subscription.isLive && (await queue.keys("wait/", { limit })).some(isLeft)) return false;
    isFound = (await queue.keys("active/", { limit })).some(isLeft);
    return !isFound;
  } finally {
    if (isFound) queue.mayHaveOtherLocks = true;
  }
}

function hasEntries(locks: unknown): boolean {
  return Object.keys(locks ?? {}).length > 0;
}
