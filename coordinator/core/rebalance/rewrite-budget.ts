// Limits the values that one cutover writes again (M3), over all of its slots. Clients wait
// meanwhile, and the leader keeps these values until the commit.
//
// If a member is too far behind, the cutover is given up after one group. Anti-entropy repairs the
// rest before a later attempt. That group is progress even where anti-entropy has no quorum.

import { HOLD_MS_MAX } from "../../../shared/limits.ts";
import { type Coroutine, Future, wait } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import { GROUP_BYTES } from "../replicas/value-groups.ts";
import { Abort, checkActive } from "./steps.ts";

const BYTES_MAX = 32 * 1024 * 1024;
/** For all values, at the rate so far. */
const EXPECTED_MS_MAX = HOLD_MS_MAX / 2;

export class RewriteBudget {
  readonly #epoch: Epoch;
  readonly #heldSince: number;
  #neededBytes = 0;
  #startedBytes = 0;
  #runningBytes = 0;
  #freed = new Future<void>();

  constructor(epoch: Epoch, heldSince: number) {
    this.#epoch = epoch;
    this.#heldSince = heldSince;
  }

  /** Announces all values that differ in a slot. */
  need(bytes: number): void {
    this.#neededBytes += bytes;
  }

  /** Writes a group when the running ones leave room for it. @throws Abort */
  *spend<T>(bytes: number, write: () => Future<T>): Coroutine<T> {
    while (!hasRoom(this.#runningBytes, bytes)) yield* wait(this.#freed);
    checkActive(this.#epoch);
    if (!hasRoom(this.#startedBytes, bytes) && this.#isTooMuch())
      throw new Abort("a node is far behind, and is being repaired first");
    this.#startedBytes += bytes;
    this.#runningBytes += bytes;
    const result = yield* wait(write());
    this.#runningBytes -= bytes;
    const freed = this.#freed;
    this.#freed = new Future();
    freed.resolve();
    return result;
  }

  #isTooMuch(): boolean {
    const heldMs = this.#epoch.timers.now - this.#heldSince;
    return this.#neededBytes > BYTES_MAX || (heldMs * this.#neededBytes) / this.#startedBytes > EXPECTED_MS_MAX;
  }
}

function hasRoom(usedBytes: number, bytes: number): boolean {
  return usedBytes === 0 || usedBytes + bytes <= GROUP_BYTES;
}
