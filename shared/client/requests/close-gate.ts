// Decides what a closing client still does. It refuses new calls at once. But a transaction or an
// add that has begun needs further requests, and those pass until the gate is shut.
import { KvError } from "../../errors.ts";
import { DEADLINE_MS_DEFAULT } from "../../limits.ts";
import { CallDeadline, type TakeoverSigns } from "../connection/takeover-signs.ts";
import { waitFor } from "../waits/deadline.ts";

export class CloseGate {
  readonly #takeover: TakeoverSigns;
  #state: "open" | "closing" | "shut" = "open";
  #isContinuing = false;
  #held = 0;
  /** The longest timeout since no call was held. */
  #patienceMs = 0;
  /** Whether one of those calls had no timeout, and so outlasts a takeover (C22). */
  #hasDefault = false;
  #onEnd: (() => void) | undefined;

  constructor(takeover: TakeoverSigns) {
    this.#takeover = takeover;
  }

  /** @throws KvError if the client is closed. Operations have their own check, in the runner. */
  checkIsOpen(): void {
    if (this.refuses) throw new KvError("SHUTTING_DOWN", "the client is closed; nothing was sent");
  }

  /** Whether a request that starts now is refused. */
  get refuses(): boolean {
    return this.#state !== "open" && (this.#state === "shut" || !this.#isContinuing);
  }

  get isOpen(): boolean {
    return this.#state === "open";
  }

  get isContinuing(): boolean {
    return this.#isContinuing;
  }

  /** @param start Synchronously starts a request for a call that has begun earlier. */
  continue<Result>(start: () => Result): Result {
    const wasContinuing = this.#isContinuing;
    this.#isContinuing = true;
    try {
      return start();
    } finally {
      this.#isContinuing = wasContinuing;
    }
  }

  /** Runs a call that `drain` waits for. @throws KvError SHUTTING_DOWN */
  async hold<Result>(timeoutMs: number | undefined, call: () => Promise<Result>): Promise<Result> {
    if (this.refuses) throw clientClosed();
    this.#held++;
    this.#patienceMs = Math.max(this.#patienceMs, timeoutMs ?? DEADLINE_MS_DEFAULT);
    this.#hasDefault ||= timeoutMs === undefined;
    try {
      return await call();
    } finally {
      if (--this.#held === 0) {
        this.#patienceMs = 0;
        this.#hasDefault = false;
      }
      this.#onEnd?.();
    }
  }

  /**
   * Refuses new calls, and waits for the held ones. It gives up if none of them ends within their
   * longest timeout: a transaction's function may hang, or wait for `close` itself.
   */
  async drain(): Promise<void> {
    this.#state = "closing";
    while (this.#held > 0) {
      const limits = this.#hasDefault ? { defaultMs: this.#patienceMs } : { timeoutMs: this.#patienceMs };
      const result = await waitFor(new CallDeadline(this.#takeover, limits), (done) => {
        this.#onEnd = done;
        return () => (this.#onEnd = undefined);
      });
      if (result !== "done") return;
    }
  }

  shut(): void {
    this.#state = "shut";
  }
}

export function clientClosed(): KvError {
  return new KvError("SHUTTING_DOWN", "the client is closed; nothing was sent", { final: true });
}
