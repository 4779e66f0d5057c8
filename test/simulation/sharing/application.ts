// A simulated process that uses a shared store through the real election, and judges each answer.
import type { Access } from "../../../coordinator/embedded/access.ts";
import { SharedAccess } from "../../../coordinator/embedded/sharing/shared-access.ts";
import { Clients } from "../../../coordinator/embedded/stores.ts";
import type { Attachment } from "../../../shared/client/connection/attachment.ts";
import { isFinal } from "../../../shared/client/requests/retries/retry-transient.ts";
import type { KvError } from "../../../shared/errors.ts";
import { CLAIM_MS_MAX, PATH, type SimulatedDirectory, SLOW_MS_MAX } from "./simulated-directory.ts";

/** A process learns that an obstacle is gone from its next start, after it has closed the last. */
export const ROUND_MS_MAX = 2 * SLOW_MS_MAX + 2 * CLAIM_MS_MAX;
/** A claim cannot be cancelled. One can delay a call at its beginning, and two at its end. */
const LATE_MS_MAX = 3 * CLAIM_MS_MAX;

/** What an error may say, and when that is true. */
const OBSTACLES: Readonly<Record<string, (view: SimulatedDirectory) => boolean>> = {
  "{ shared: true }": ({ disk }) => disk.isExclusive,
  "the disk is full. Free some space": ({ disk }) => disk.isFull,
  "near its limit": ({ isNearLimit }) => isNearLimit,
  EIO: ({ hasFailed }) => hasFailed,
  // A process cannot tell its own stall from the holder's.
  "does not answer": ({ disk, loop }) => disk.owner?.answers === false || loop.paused,
};

export class Application {
  readonly view: SimulatedDirectory;
  /** While it is set, every call has to succeed. */
  expectsAnswers = false;
  readonly #clients: Clients;
  readonly #attachments: Attachment[] = [];
  /** When each running call is overdue, by `#waitedMs`. */
  readonly #calls = new Set<{ readonly name: string; readonly dueMs: number }>();
  /** When each obstacle last existed, by `#awakeMs`. */
  readonly #seenMs = new Map<string, number>();
  /** The time for which its event loop was not blocked. */
  #awakeMs = 0;
  /** The part of that for which it did not start or close the store itself. */
  #waitedMs = 0;
  #idleMs = 0;

  constructor(view: SimulatedDirectory) {
    this.view = view;
    const access = new SharedAccess(view);
    // A call that waits for a `close` also revives a store that fails meanwhile.
    const open: Access["open"] = (options) => {
      view.hasFailed = false;
      return access.open(options);
    };
    this.#clients = new Clients(PATH, { open, close: () => access.close() }, () => {
      if (view.hasLock) view.violate("has the lock after its last close");
    });
    view.loop.references.add(this);
  }

  open(timeoutMs: number): void {
    this.#call("open", timeoutMs, async () => {
      const { view } = this;
      const dueAt = view.loop.now + timeoutMs;
      const attachment = await this.#clients.attach({ shared: true, timeoutMs }).catch((error: KvError) => {
        if (error.code === "LOCKED" && view.loop.now < dueAt) view.violate("gives up before its timeout");
        throw error;
      });
      this.#attachments.push(attachment);
    });
  }

  /** Connects a client, as an operation does. */
  use(): void {
    this.#call("an operation", 0, async () => {
      const attachment = this.#attachments.at(-1);
      if (!attachment) return;
      try {
        attachment.read?.("key");
        if (!(await attachment.reach?.("", undefined))) attachment.dial("");
      } catch (error) {
        if (this.#attachments.includes(attachment)) throw error; // otherwise the client is closed
      }
    });
  }

  close(): void {
    this.#call("close", 0, async () => await this.#attachments.pop()?.release());
  }

  /** From now on, only its calls keep it alive. */
  finish(): void {
    const { loop } = this.view;
    loop.timer(() => loop.references.delete(this), 0);
    loop.beforeExit.add(() => {
      for (const { name } of this.#calls) this.view.violate(`ends during ${name}`);
    });
  }

  timePasses(ms: number): void {
    const { view } = this;
    const awakeMs = view.loop.paused ? 0 : ms;
    this.#awakeMs += awakeMs;
    if (!view.hasLock || view.disk.owner?.phase === "open") this.#waitedMs += awakeMs;
    this.#idleMs = view.loop.references.has(this) || this.#calls.size > 0 ? 0 : this.#idleMs + awakeMs;
    this.#noteObstacles();
    if (this.#idleMs > ROUND_MS_MAX) view.violate("has nothing to do, and does not end");
    for (const { name, dueMs } of this.#calls) if (this.#waitedMs > dueMs) view.violate(`waits too long for ${name}`);
  }

  #noteObstacles(): void {
    for (const text in OBSTACLES) if (OBSTACLES[text]?.(this.view)) this.#seenMs.set(text, this.#awakeMs);
  }

  #call(name: string, timeoutMs: number, work: () => Promise<void>): void {
    this.view.loop.timer(() => {
      const call = { name, dueMs: this.#waitedMs + timeoutMs + LATE_MS_MAX };
      this.#calls.add(call);
      void work()
        .catch((error: KvError) => this.#judge(error))
        .finally(() => this.#calls.delete(call));
    }, 0);
  }

  #judge(error: KvError): void {
    const { message } = error;
    this.#noteObstacles();
    const isReal = [...this.#seenMs].some(([text, ms]) => message.includes(text) && this.#awakeMs - ms <= ROUND_MS_MAX);
    if (this.expectsAnswers) this.view.violate(`still fails after the faults: ${message}`);
    else if (!isReal || !message.includes(PATH)) this.view.violate(`names no real obstacle: ${message}`);
    else if (isFinal(error) && !message.includes("EIO")) this.view.violate(`gives up for good: ${message}`);
  }
}
