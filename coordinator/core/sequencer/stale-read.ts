// Serves a read at level `one` from the first replica that answers. It may be stale, so it waits
// neither in the key's queue nor for a slot that is moving. But later writes of its connection wait
// for it (C3).
import { run } from "../coroutine.ts";
import { originOf } from "../../../shared/model/record.ts";
import { isExpired } from "./apply-update.ts";
import type { Epoch } from "../epoch.ts";
import {
  type EndReason,
  failed,
  type ReadOperation,
  type ReadOutcome,
  type Ticking,
  type Timing,
} from "./operation.ts";
import { ReplicaIo } from "./replica-io.ts";

export class StaleRead implements Ticking {
  readonly #reply: (outcome: ReadOutcome, timing: Timing) => void;
  readonly #io: ReplicaIo;
  #isAnswered = false;

  constructor(epoch: Epoch, operation: ReadOperation, reply: (outcome: ReadOutcome, timing: Timing) => void) {
    const task = epoch.queues.readAhead(operation);
    this.#reply = (outcome, timing) => {
      reply(outcome, timing);
      if (!epoch.ticks.ended) epoch.queues.release(operation.key, [task]);
    };
    this.#io = new ReplicaIo(epoch, epoch.slot(operation.slot), operation.key, operation.deadline);
    epoch.ticks.add(this);
    const fetching = { isNeeded: !operation.omitsLarge, hasCapacity: () => epoch.clientHasCapacity(operation.client) };
    run(this.#io.read(1, fetching)).whenDone(({ answered, result }) => {
      if (!result) return this.#answer(failed(this.#io.tooFewAnswers(operation, answered, 1)));
      const isOver = isExpired(result, epoch.time());
      const { value, expiresAt } = isOver ? { value: null, expiresAt: 0 } : result;
      this.#answer({ type: "value", value, expiresAt, origin: originOf(result), stale: true });
    });
  }

  #answer(outcome: ReadOutcome): void {
    if (this.#isAnswered) return;
    this.#isAnswered = true;
    this.#reply(outcome, this.#io);
  }

  tick(): boolean {
    return !this.#isAnswered;
  }

  abandon(reason: EndReason): void {
    this.#answer(failed(reason(true))); // C3: a later write may have been sent
  }
}
