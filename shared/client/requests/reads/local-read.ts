// Reads of an embedded store. Its only node is a quorum (Q4), and runs in this process. So the
// client calls it instead of sending a line, and has the value before `get` returns.
//
// A loop of awaited reads would then never leave the microtask queue. So once a millisecond, the
// results wait for an iteration of the event loop.
import { monotonicMs } from "../../../process/clock.ts";
import { nextIteration } from "../../../process/timers.ts";
import type { ScanAnswer, ScanRequest } from "../../../protocol/client-messages.ts";
import type { ReadLocally, ScanLocally } from "../../connection/attachment.ts";
import type { ScanMessage } from "../../connection/wire.ts";
import { withoutPrefix } from "../prefix.ts";
import { type Found, foundAt } from "./quorum-read.ts";

const WITHOUT_ITERATION_MS_MAX = 1;

export class LocalReads {
  readonly #read: ReadLocally;
  readonly #scan: ScanLocally | undefined;
  #iterationDueAtMs = 0;
  #iteration: Promise<void> | undefined;

  constructor(read: ReadLocally, scan: ScanLocally | undefined) {
    this.#read = read;
    this.#scan = scan;
  }

  /** @returns null if the key has no value, and undefined if a request has to be sent */
  read(key: string): Found | null | undefined {
    const local = this.#read(key);
    return local && foundAt(local.value, local.version, local.expiresAt, local.time);
  }

  /**
   * @param prefix The client's. The message has it, and the page does not.
   * @returns undefined if a request has to be sent
   */
  scan(message: ScanMessage, prefix: string): ScanAnswer | undefined {
    const page = this.#scan?.(message as Omit<ScanRequest, "id">);
    return page && prefix !== "" ? withoutPrefix(page, prefix) : page;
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
