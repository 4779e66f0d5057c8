// A store for express-rate-limit, whose counters all processes of an application share:
//
//   app.use(rateLimit({ windowMs: 60_000, limit: 100, store: new RateLimitStore(kv) }));
//
// Increments are atomic, so each request gets a different count, and at most `limit` of them pass
// across all processes. The store fails fast while the cluster is down.

import { applicationClockMs } from "../process/clock.ts";
import type { Counter, KvClient } from "../client/client.ts";
import {
  type AdapterOptions,
  atLeastOnce,
  checkAdapter,
  checkReachable,
  deleteAll,
  detached,
  wholeTtl,
} from "./common.ts";

export type { AdapterOptions };

/** The counter of one caller, in express-rate-limit's format. */
export interface Hits {
  readonly totalHits: number;
  readonly resetTime: Date;
}

export class RateLimitStore {
  /** express-rate-limit uses these two to detect limiters that share a key. */
  readonly prefix: string;
  readonly localKeys = false;
  readonly #kv: KvClient;
  #windowMs = 60_000;

  /**
   * @param options `prefix`: each limiter needs its own. Default: `rate-limit:`
   * @throws KvError BAD_REQUEST
   */
  constructor(kv: KvClient, options: AdapterOptions = {}) {
    checkAdapter(kv, options);
    this.#kv = detached(kv);
    this.prefix = options.prefix ?? "rate-limit:";
  }

  /** express-rate-limit calls this with its options. */
  init({ windowMs }: { readonly windowMs: number }): void {
    this.#windowMs = wholeTtl(windowMs);
  }

  async get(key: string): Promise<Hits | undefined> {
    checkReachable(this.#kv);
    const entry = await this.#kv.get(this.prefix + key);
    return entry === null ? undefined : this.#hits(Number(entry.text()), entry.ttlMs);
  }

  async increment(key: string): Promise<Hits> {
    // Counting a request twice is safe: fewer than `limit` pass then, never more.
    const { value, ttlMs } = await atLeastOnce(() => this.#add(1, key));
    return this.#hits(value, ttlMs);
  }

  async decrement(key: string): Promise<void> {
    // That request's window may have ended. A negative count would let an extra request pass.
    await this.#add(-1, key, { min: 0 });
  }

  async resetKey(key: string): Promise<void> {
    await atLeastOnce(() => this.#kv.delete(this.prefix + key, { found: false }));
  }

  async resetAll(): Promise<void> {
    await deleteAll(this.#kv, this.prefix);
  }

  async #add(by: number, key: string, bounds: { readonly min?: number } = {}): Promise<Counter<number>> {
    checkReachable(this.#kv);
    return await this.#kv.increment(this.prefix + key, by, { ...bounds, ttlMs: this.#windowMs, consistency: "quorum" });
  }

  #hits(totalHits: number, ttlMs = this.#windowMs): Hits {
    return { totalHits, resetTime: new Date(applicationClockMs() + ttlMs) };
  }
}
