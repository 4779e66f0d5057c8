// Read repair: makes the replicas agree on the value of a key, deletes it if it has expired, and
// returns it (C6, E3). It waits for its turn like a client's request.
import { Future } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import type { ReadOperation, ReadOutcome } from "./operation.ts";
import { KeyRequest } from "./turn.ts";

export function repairRead(epoch: Epoch, operation: ReadOperation): Future<ReadOutcome> {
  const found = new Future<ReadOutcome>();
  const request = new KeyRequest(epoch, operation, (outcome: ReadOutcome) => found.resolve(outcome));
  request.needsLock = true;
  request.enter();
  return found;
}
