// The part of BullMQ's backend interface that lasts longer than one call: connecting and closing,
// the list of workers, blocking reads of jobs and events, and the periodic check for stalled jobs.
//
// Workers and listeners wait out an outage of any length. Each such wait ends when BullMQ
// disconnects or closes the backend, and no failure is cached.

import { EventEmitter } from "node:events";
import { monotonicMs } from "../../process/clock.ts";
import { nextIteration, within } from "../../process/timers.ts";
import { onAbort } from "../../client/waits/abort.ts";
import { CallOrder } from "./call-order.ts";
import { Listener } from "./events.ts";
import { areWorkersIdle } from "./idle-workers.ts";
import { nextClaimAt } from "./operations/claim-and-finish.ts";
import { resumeFlows } from "./operations/flow-steps.ts";
import { scrub } from "./operations/scrub.ts";
import { recoverStalled } from "./operations/stalled.ts";
import type { BackendNeeds, BackendOptions } from "./options.ts";
import { isOutage, rethrow, undefinedIfForbidden, unreachable } from "./store/connection.ts";
import type { QueueState } from "./store/queue-state.ts";

const FAILED_PAUSE_MS = 1_000;
/** How long `close` waits for running writes, and for a cleanup that can also happen later. */
const CLOSE_MS = 5_000;

export abstract class BackendLifecycle extends EventEmitter {
  readonly minimumBlockTimeout = 0.001;
  /** In seconds */
  readonly maximumBlockTimeout = 60;
  closing: Promise<void> | undefined;
  protected readonly queue: QueueState;
  protected readonly calls = new CallOrder();
  readonly #name: string;
  readonly #options: BackendOptions;
  readonly #needs: BackendNeeds;
  #isHolding = false;
  #registered: { readonly name: string; readonly done: Promise<void> } | undefined;
  #wasReady = false;
  #listener: Listener | undefined;
  /** By BullMQ's job: the outage that kept its result from being stored. */
  readonly #unstored = new WeakMap<object, Error>();
  /** Aborts blocking calls. */
  #interruption = new AbortController();

  constructor(queue: QueueState, name: string, options: BackendOptions, needs: BackendNeeds) {
    super();
    this.queue = queue;
    this.#name = name;
    this.#options = options;
    this.#needs = needs;
  }

  /** Also resolves when the backend is disconnected: the caller may not handle a rejection. */
  async waitUntilReady(): Promise<void> {
    if (!this.#isReady && !this.#interruption.signal.aborted)
      await unlessAborted(this.#connect(), this.#interruption.signal);
  }

  /** @throws a connection error, if the backend was disconnected before it was ready */
  protected async readyToClaim(): Promise<void> {
    await this.waitUntilReady();
    if (!this.#isReady && this.#interruption.signal.aborted) throw disconnected();
  }

  get #isReady(): boolean {
    if (!this.#needs.blocking && !this.#needs.withBlockingConnection) return true;
    return this.#wasReady && this.queue.subscription.isLive;
  }

  async #connect(): Promise<void> {
    await this.#startWatch();
    if (this.closing) return;
    const { name } = this.#options;
    if (this.#needs.blocking) this.#listener ??= new Listener(this.queue);
    if (this.#needs.withBlockingConnection) await this.setName(this.clientName(name === undefined ? "" : `:w:${name}`));
    this.#wasReady = true;
  }

  async #startWatch(): Promise<void> {
    if (this.closing) return;
    if (!this.#isHolding) this.queue.subscription.hold();
    this.#isHolding = true;
    await this.queue.subscription.start().catch(rethrow);
  }

  close(): Promise<void> {
    this.closing ??= this.#close();
    return this.closing;
  }

  async #close(): Promise<void> {
    this.#interruption.abort();
    this.#listener?.close();
    this.#listener = undefined;
    if (this.#isHolding) this.queue.subscription.release();
    const unlisted = this.#registered && this.queue.presence.remove(this.#registered.name);
    await within(Promise.all([unlisted, this.#writesEnded()]), CLOSE_MS);
  }

  async #writesEnded(): Promise<void> {
    await nextIteration(); // a call from just before `close` is still on its way through BullMQ
    await this.calls.running();
    await this.queue.swept();
  }

  async disconnect(): Promise<void> {
    this.#interruption.abort();
  }

  async disconnectBlocking(): Promise<void> {
    this.#interruption.abort();
  }

  async reconnectBlocking(): Promise<void> {
    if (this.#interruption.signal.aborted && !this.closing) this.#interruption = new AbortController();
  }

  /** Registers the name for `getClientList`. */
  async setName(name: string): Promise<void> {
    if (this.closing) return;
    if (this.#registered?.name === name) return await this.#registered.done.catch(() => {});
    if (this.#registered) void this.queue.presence.remove(this.#registered.name);
    const listed = this.queue.presence.add(name);
    // A listener needs no other write, so it works with a read-only token, unlisted.
    this.#registered = { name, done: this.#needs.blocking ? listed.catch(undefinedIfForbidden) : listed };
    await this.#registered.done;
  }

  clientName(suffix = ""): string {
    return `${this.#options.prefix ?? "bull"}:${Buffer.from(this.#name).toString("base64")}${suffix}`;
  }

  async getClientList(): Promise<string[]> {
    return [await this.queue.presence.list()];
  }

  /** The worker retries at once. Failing without I/O would starve the event loop. */
  protected async pauseAfterFailure(): Promise<void> {
    await this.queue.waitForChange(FAILED_PAUSE_MS, this.#interruption.signal);
  }

  /** Stores a job's result, and remembers an outage for `checkFailure`. */
  protected async completing<Result>(job: object, complete: () => Promise<Result>): Promise<Result> {
    try {
      return await complete();
    } catch (error) {
      if (isOutage(error)) this.#unstored.set(job, error);
      throw error;
    }
  }

  /**
   * A closing worker does not retry a completion. It fails the job with the connection error, which
   * succeeds if the outage has just ended. Such a job must stall instead, and run again.
   */
  protected checkFailure(job: object, reason: string | undefined): void {
    const outage = this.#unstored.get(job);
    if (outage && outage.message === reason) throw outage;
  }

  async moveStalledJobsToWait(): Promise<string[]> {
    if (areWorkersIdle()) return [];
    const { stalledInterval = 30_000, maxStalledCount = 1 } = this.#options;
    try {
      const recovered = await recoverStalled(this.queue, stalledInterval, maxStalledCount);
      // The worker must emit `stalled` before the jobs run again. The next check does the rest.
      if (recovered.length > 0) return recovered;
      await resumeFlows(this.queue, () => this.closing !== undefined);
      if (!this.closing) await scrub(this.queue);
    } catch (error) {
      if (!this.closing) throw error;
    }
    return [];
  }

  /** Blocks until a job may be claimable, or until the timeout. */
  async waitForJob(seconds: number): Promise<{ member: string; score: number } | null> {
    try {
      return await this.#waitForJob(seconds);
    } catch (error) {
      // Such as a revoked token. The worker would try ten times a second.
      if (!isOutage(error)) await this.pauseAfterFailure();
      throw error;
    }
  }

  async #waitForJob(seconds: number): Promise<{ member: string; score: number } | null> {
    const { signal } = this.#interruption;
    await this.waitUntilReady();
    const endAtMs = this.queue.clock.nowMs() + seconds * 1_000;
    // The clock may be set back meanwhile.
    const deadlineAtMs = monotonicMs() + seconds * 1_000;
    while (!signal.aborted && this.#isReady) {
      const nextAtMs = areWorkersIdle() ? Infinity : await nextClaimAt(this.queue);
      const nowMs = this.queue.clock.nowMs();
      if (nextAtMs <= nowMs) return { member: "0", score: 0 };
      const leftMs = Math.min(endAtMs - nowMs, deadlineAtMs - monotonicMs());
      if (leftMs <= 0) {
        this.queue.refresh(); // in case an event was missed
        return null;
      }
      await this.queue.waitForChange(Math.min(nextAtMs - nowMs, leftMs), signal);
    }
    return null;
  }

  async readEvents(after: string, timeoutMs: number): Promise<[string, [string, string[]][]][] | null> {
    const { signal } = this.#interruption;
    // After an empty result, BullMQ calls again at once.
    if (signal.aborted) throw disconnected();
    await this.waitUntilReady();
    const events = (await this.#listener?.read(after, timeoutMs, signal)) ?? [];
    if (events.length === 0) return null;
    return [[`${this.queue.key}:events`, events.map(({ id, fields }) => [id, Object.entries(fields).flat()])]];
  }
}

function disconnected(): Error {
  return unreachable(new Error("the connection was closed"));
}

/** Waits for the work, or until the signal aborts. The work continues. */
async function unlessAborted(work: Promise<unknown>, signal: AbortSignal): Promise<void> {
  let forget: (() => void) | undefined;
  try {
    await Promise.race([work, new Promise<void>((resolve) => (forget = onAbort(signal, resolve)))]);
  } finally {
    forget?.();
  }
}
