// Read repair: makes the replicas agree on the value of a key, deletes it if it has expired, and
// returns it (C6, E3). It waits in the key's queue like a client's request.
import { KvError } from "../../../shared/errors.ts";
import { Future, resolved } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import { failed, type ReadOperation, type ReadOutcome } from "./operation.ts";
import { KeyRequest } from "./key-batch.ts";

export function repairRead(epoch: Epoch, operation: ReadOperation): Future<ReadOutcome> {
  // No lock is released and no deadline checked any more, so it would wait for ever.
  if (epoch.ticks.ended)
    return resolved<ReadOutcome>(failed(new KvError("NOT_LEADER", "this coordinator is no longer the leader")));
  const found = new Future<ReadOutcome>();
  const request = new KeyRequest(epoch, operation, (outcome: ReadOutcome) => found.resolve(outcome));
  request.needsLock = true;
  request.enter();
  return found;
}
