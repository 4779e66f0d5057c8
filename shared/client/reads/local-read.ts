// Gets of an embedded store. Its only node is a quorum (Q1), and runs in this process. So the
// client calls it instead of sending a line, and has the value before `get` returns.
//
// A loop of awaited gets would then never leave the microtask queue. So once a millisecond, the
// results wait for an iteration of the event loop.
import { monotonicMs } from "../../process/clock.ts";
import { nextIteration } from "../../process/timers.ts";
import type { LocalValue } from "../../protocol/node-messages.ts";
import { type Found, foundAt } from "./quorum-read.ts";

/** @returns null if the key has no value, and undefined if a request has to be sent */
export type ReadLocally = (key: string) => LocalValue | null | undefined;

const WITHOUT_ITERATION_MS_MAX = 1;

export class LocalReads {
  readonly #read: ReadLocally;
  #iterationDueAtMs = 0;
  #iteration: Promise<void> | undefined;

  constructor(read: ReadLocally) {
    this.#read = read;
  }

  /** @returns null if the key has no value, and undefined if a request has to be sent */
  read(key: string): Found | null | undefined {
    const local = this.#read(key);
    return local && foundAt(local.value, local.version, local.expiresAt, local.time);
  }

  /** Resolves at once, or after the next iteration if one is due. */
  deliver<Result>(result: Result): Promise<Result> {
    if (monotonicMs() < this.#iterationDueAtMs) return Promise.resolve(result);
    this.#iteration ??= nextIteration().then(() => {
      this.#iteration = undefined;
      this.#iterationDueAtMs = monotonicMs() + WITHOUT_ITERATION_MS_MAX;
    });
    return this.#iteration.then(() => result);
  }
}
