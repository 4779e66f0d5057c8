// The part of BullMQ's backend interface that lasts longer than one call: connecting and closing,
// the list of workers, blocking reads of jobs and events, and the periodic check for stalled jobs.

import { EventEmitter } from "node:events";
import { Listener } from "./events.ts";
import { resumeFlows } from "./operations/add.ts";
import { nextClaimAt } from "./operations/claim-and-finish.ts";
import { StalledJobs } from "./operations/stalled.ts";
import type { BackendNeeds, BackendOptions } from "./options.ts";
import type { QueueState } from "./store/queue-state.ts";

const FAILED_PAUSE_MS = 1_000;

export abstract class BackendLifecycle extends EventEmitter {
  readonly minimumBlockTimeout = 0.001;
  /** In seconds */
  readonly maximumBlockTimeout = 60;
  closing: Promise<void> | undefined;
  protected readonly queue: QueueState;
  readonly #name: string;
  readonly #options: BackendOptions;
  readonly #needs: BackendNeeds;
  readonly #stalled = new StalledJobs();
  #subscribed: Promise<void> | undefined;
  #registered: string | undefined;
  #listener: Listener | undefined;
  /** Aborts blocking calls. */
  #interruption = new AbortController();

  constructor(queue: QueueState, name: string, options: BackendOptions, needs: BackendNeeds) {
    super();
    this.queue = queue;
    this.#name = name;
    this.#options = options;
    this.#needs = needs;
  }

  async waitUntilReady(): Promise<void> {
    if (!this.#needs.blocking && !this.#needs.withBlockingConnection) return;
    this.#subscribed ??= this.#connect();
    await this.#subscribed;
    this.#listener ??= new Listener(this.queue);
  }

  async #connect(): Promise<void> {
    await this.queue.subscribe();
    const { name } = this.#options;
    if (this.#needs.withBlockingConnection) await this.setName(this.clientName(name === undefined ? "" : `:w:${name}`));
  }

  /** Subscribes to the queue's events. */
  protected async subscribe(): Promise<void> {
    await this.waitUntilReady();
    this.#subscribed ??= this.queue.subscribe();
    await this.#subscribed;
  }

  close(): Promise<void> {
    this.closing ??= (async () => {
      this.#interruption.abort();
      if (!this.#subscribed) return;
      await this.#subscribed.catch(() => {});
      if (this.#registered !== undefined) await this.queue.register(this.#registered, false).catch(() => {});
      this.queue.unsubscribe();
    })();
    return this.closing;
  }

  async disconnect(): Promise<void> {
    this.#interruption.abort();
  }

  async disconnectBlocking(): Promise<void> {
    this.#interruption.abort();
  }

  async reconnectBlocking(): Promise<void> {
    this.#interruption = new AbortController();
  }

  /** Registers the name for `getClientList`. */
  async setName(name: string): Promise<void> {
    this.#registered = name;
    await this.queue.register(name, true);
  }

  clientName(suffix = ""): string {
    return `${this.#options.prefix ?? "bull"}:${Buffer.from(this.#name).toString("base64")}${suffix}`;
  }

  /** In the format of Redis's `CLIENT LIST`. */
  async getClientList(): Promise<string[]> {
    return [(await this.queue.clients()).map((name) => `name=${name}`).join("\n")];
  }

  /** The worker retries at once. Failing without I/O would starve the event loop. */
  protected async pauseAfterFailure(): Promise<void> {
    await this.queue.waitForChange(FAILED_PAUSE_MS, this.#interruption.signal);
  }

  async moveStalledJobsToWait(): Promise<string[]> {
    const { stalledInterval = 30_000, maxStalledCount = 1 } = this.#options;
    await resumeFlows(this.queue);
    return await this.#stalled.recover(this.queue, stalledInterval, maxStalledCount);
  }

  /** Blocks until a job may be claimable, or until the timeout. */
  async waitForJob(seconds: number): Promise<{ member: string; score: number } | null> {
    await this.waitUntilReady();
    const { signal } = this.#interruption;
    const endAtMs = this.queue.clock.nowMs() + seconds * 1_000;
    while (!signal.aborted) {
      const nextAtMs = await nextClaimAt(this.queue);
      const nowMs = this.queue.clock.nowMs();
      if (nextAtMs <= nowMs) return { member: "0", score: 0 };
      if (nowMs >= endAtMs) {
        this.queue.refresh(); // in case an event was missed
        return null;
      }
      await this.queue.waitForChange(Math.min(nextAtMs, endAtMs) - nowMs, signal);
    }
    return null;
  }

  async readEvents(after: string, timeoutMs: number): Promise<[string, [string, string[]][]][] | null> {
    await this.waitUntilReady();
    const events = (await this.#listener?.read(after, timeoutMs, this.#interruption.signal)) ?? [];
    if (events.length === 0) return null;
    return [[`${this.queue.key}:events`, events.map(({ id, fields }) => [id, Object.entries(fields).flat()])]];
  }
}
