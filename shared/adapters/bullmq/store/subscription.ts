// The watch on a queue's `event/` keys, shared by the workers and listeners of one client.
//
// It is reference-counted, and starts on demand. A watch that fails is forgotten, so the next call
// of `start` opens a new one.

import { KvError } from "../../../errors.ts";
import { retryTransient } from "../../../client/requests/retries/retry-transient.ts";
import type { Change, Watch } from "../../../client/watches/watch.ts";
import type { Connection } from "./connection.ts";

const CONNECT_PAUSE_MS = 100;

export interface Subscriber {
  receive(change: Change): void;
  /** The watch has started or ended, so changes may have been missed. */
  reset(): void;
}

export class Subscription {
  readonly #connection: Connection;
  readonly #prefix: string;
  readonly #subscriber: Subscriber;
  #holders = 0;
  #current: { readonly started: Promise<void>; readonly stop: AbortController } | undefined;
  #isLive = false;

  constructor(connection: Connection, prefix: string, subscriber: Subscriber) {
    this.#connection = connection;
    this.#prefix = prefix;
    this.#subscriber = subscriber;
  }

  /** Whether every commit reaches the subscriber. After an outage, commits arrive late. */
  get isLive(): boolean {
    return this.#isLive;
  }

  /** Pair it with `release`. */
  hold(): void {
    this.#holders++;
  }

  release(): void {
    if (--this.#holders === 0) this.#end();
  }

  /** Resolves once the watch is live, however long an outage lasts, or when it is released. */
  start(): Promise<void> {
    if (this.#current) return this.#current.started;
    const stop = new AbortController();
    const started = this.#open(stop.signal).catch((error: unknown) => {
      if (this.#current?.stop === stop) this.#end();
      if (this.#holders > 0 && !isCancelled(error)) throw error;
    });
    this.#current = { started, stop };
    return started;
  }

  async #open(signal: AbortSignal): Promise<void> {
    const kv = await retryTransient(() => this.#connection.connectOnce(), { pauseMs: CONNECT_PAUSE_MS, signal });
    const watch = kv.watch({ prefix: this.#prefix, since: "now", signal });
    const consumed = this.#consume(watch);
    consumed.catch(() => {}); // up to here, `ready` has the error
    await watch.ready;
    if (signal.aborted) return;
    this.#isLive = true;
    this.#subscriber.reset();
    // Such as CURSOR_EXPIRED, after a disconnect that outlasted the watch's history.
    consumed.catch(() => void (signal.aborted || this.#end()));
  }

  async #consume(watch: Watch): Promise<void> {
    for await (const change of watch) this.#subscriber.receive(change);
  }

  #end(): void {
    this.#current?.stop.abort();
    this.#current = undefined;
    this.#isLive = false;
    this.#subscriber.reset();
  }
}

function isCancelled(error: unknown): boolean {
  return error instanceof KvError && error.code === "CANCELLED";
}
