// Runs the batches of a topology operation concurrently, as batches.ts allows, and counts their
// progress. A batch that fails is undone, and the others continue.

import type { NodeId } from "../../../shared/model/record.ts";
import { type Coroutine, Future, run, wait } from "../coroutine.ts";
import { Permits } from "../permits.ts";
import type { Epoch } from "../epoch.ts";
import { nextIteration } from "../work.ts";
import type { Batches } from "./batches.ts";
import { migrate, type MigrationObserver, type MigrationRequest } from "./migrate.ts";
import type { OperationProgress } from "./progress.ts";

export interface MovingOperation {
  readonly progress: OperationProgress;
  readonly cancelled: () => boolean;
  /** Why no further batch may begin. */
  readonly whyPaused: () => string | undefined;
  /** See `MigrationRequest`. */
  readonly givenUp: () => ReadonlySet<NodeId>;
  readonly progressed: () => void;
}

/** Returns when no batch runs any more: with the reason, if some slots have to be tried again. */
export function* moveAll(epoch: Epoch, batches: Batches, operation: MovingOperation): Coroutine<string | undefined> {
  const cutovers = new Permits(1);
  let failure: string | undefined;
  let paused: string | undefined;
  let running = 0;
  let ended = new Future<void>();
  for (;;) {
    yield* nextIteration(epoch.timers);
    if (batches.hasMore) paused ??= operation.whyPaused();
    const mayBegin = paused === undefined && epoch.active() && !operation.cancelled();
    const batch = mayBegin ? batches.next(operation.progress.slotsMoved === 0 && running === 0) : undefined;
    if (batch) {
      running++;
      const request = { moves: batch.moves, givenUp: operation.givenUp(), cutovers };
      run(moveBatch(epoch, request, operation)).whenDone((reason) => {
        running--;
        failure ??= reason;
        batches.ended(batch, reason === undefined);
        ended.resolve();
      });
    } else if (running === 0) return paused ?? failure;
    else yield* wait((ended = new Future()));
  }
}

/** Returns why the batch could not move, or undefined. */
function* moveBatch(
  epoch: Epoch,
  request: MigrationRequest,
  { progress, cancelled, progressed }: MovingOperation,
): Coroutine<string | undefined> {
  const own = { keys: 0, slots: 0 };
  const observer: MigrationObserver = {
    cancelled,
    copied: (keys, bytes) => {
      own.keys += keys;
      progress.keysMoved += keys;
      progress.bytesMoved += bytes;
      progressed();
    },
    moved: (slots, holdMs) => {
      own.slots += slots;
      progress.slotsMoved += slots;
      progress.recordHold(holdMs, slots);
      progressed();
    },
  };
  yield* nextIteration(epoch.timers); // choosing the batch has gone through all of its slots
  for (const { slot } of request.moves) epoch.moving.add(slot);
  const result = yield* migrate(epoch, request, observer);
  for (const { slot } of request.moves) epoch.moving.delete(slot);
  if (result.type === "aborted") {
    if (own.slots === 0) progress.keysMoved -= own.keys;
    return result.reason;
  }
  if (result.type === "ended") return "the leadership ended";
  progress.phase = progress.cancelled ? "cancelling" : "moving";
  progress.waitingBecause = undefined;
  progressed();
  return undefined;
}
