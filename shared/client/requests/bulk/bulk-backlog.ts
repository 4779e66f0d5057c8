// The operations of bulk calls that have not started, indexed by key.
//
// A later operation on the same key must not overtake them (C3). Nor should it wait for a whole
// bulk call. So it expedites them: they take their places in the key's order, and start first.

import { GenerationalMap } from "../../../generational-map.ts";
import { SetQueue } from "../../../set-queue.ts";
import type { KeyOrder, Place } from "../queues/per-key-ordering.ts";

export interface BulkOperation {
  /** With the client's prefix. */
  readonly key: string;
  readonly writes: boolean;
  /** That of its operation id, until it starts. */
  number: number | undefined;
  /** Size of its value. */
  readonly units: number;
  /** Never throws or rejects. Resolves when the operation has ended. */
  readonly run: () => Promise<void>;
  /** Whether its call was made before the client's `close`. */
  readonly isBeforeClose: boolean;
  /** From `add` until it is expedited or started. */
  isWaiting: boolean;
  /** The previous one on its key, while this one is waiting. */
  earlier: BulkOperation | undefined;
  /** From when it is expedited until it starts. */
  place: Place | undefined;
}

export class BulkBacklog {
  readonly expedited = new SetQueue<BulkOperation>();
  readonly #keyOrder: KeyOrder;
  readonly #lastOfKey = new GenerationalMap<string, BulkOperation>();
  #waiting = 0;

  constructor(keyOrder: KeyOrder) {
    this.#keyOrder = keyOrder;
  }

  get waiting(): number {
    return this.#waiting;
  }

  add(operation: BulkOperation): void {
    operation.isWaiting = true;
    operation.earlier = this.lastOf(operation.key);
    this.#lastOfKey.set(operation.key, operation);
    this.#waiting++;
  }

  /** @param operation The first waiting one of its key. */
  remove(operation: BulkOperation): void {
    operation.isWaiting = false;
    operation.earlier = undefined;
    if (this.#lastOfKey.get(operation.key) === operation) this.#lastOfKey.delete(operation.key);
    this.#waiting--;
  }

  lastOf(key: string): BulkOperation | undefined {
    return this.#lastOfKey.get(key);
  }

  /** Expedites an operation, after all earlier ones on its key. */
  expedite(last: BulkOperation | undefined): void {
    if (last === undefined) return;
    const operations: BulkOperation[] = [];
    for (let operation: BulkOperation | undefined = last; operation?.isWaiting; operation = operation.earlier)
      operations.push(operation);
    for (const operation of operations.reverse()) {
      this.remove(operation);
      operation.place = this.#keyOrder.enter(operation.key, operation.writes);
      this.expedited.add(operation);
    }
  }
}
