// Emits `drained` when the last job of a queue has finished.

import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";
import { ownLocks } from "./claim-and-finish.ts";

export async function emitDrained(tx: Tx, queue: QueueState): Promise<void> {
  if (queue.nextPlaces(tx).length === 0 && (await ownLocks(tx, queue)) === 0) tx.event(queue.key, "drained");
}
