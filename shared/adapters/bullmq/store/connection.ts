// The client that all queues share, and how calls behave while the cluster is unreachable.
//
// A failed attempt to connect is never cached. A call retries for `RETRY_MS`, and then fails with
// "ECONNREFUSED" in its message. That is how BullMQ recognizes an outage: it repeats the call
// later, whereas any other error would fail the job.

import { KvError } from "../../../errors.ts";
import { monotonicMs } from "../../../process/clock.ts";
import type { KvClient } from "../../../client/client.ts";
import { isTransient, retryTransient } from "../../../client/requests/retries/retry-transient.ts";

/** How long transient errors are retried. A failover usually takes less than a second. */
export const RETRY_MS = 15_000;
const PAUSE_MS = 50;
const UNREACHABLE = "the cluster is unavailable (ECONNREFUSED): ";

/** The errors that BullMQ takes for an outage. */
const outages = new WeakSet<Error>();

export type ClientSource = Promise<KvClient> | (() => Promise<KvClient>);

export class Connection {
  readonly #connect: () => Promise<KvClient>;
  #attempt: Promise<KvClient> | undefined;
  #client: KvClient | undefined;

  constructor(source: ClientSource) {
    this.#connect = async () => await (typeof source === "function" ? source() : source);
    this.connectOnce().catch(() => {}); // the first call tries again
  }

  /** Undefined until an attempt has succeeded. */
  get client(): KvClient | undefined {
    return this.#client;
  }

  /** Concurrent callers share the attempt. */
  connectOnce(): Promise<KvClient> {
    this.#attempt ??= this.#connect().then(
      (client) => (this.#client = client),
      (error: unknown) => {
        this.#attempt = undefined;
        throw error;
      },
    );
    return this.#attempt;
  }

  /** Waits for the client, for up to `RETRY_MS`. */
  connect(): Promise<KvClient> {
    return this.#client ? this.connectOnce() : this.retry(async (kv) => kv);
  }

  /** @param work Must be idempotent */
  async retry<Result>(work: (kv: KvClient) => Promise<Result>): Promise<Result> {
    const options = { pauseMs: PAUSE_MS, deadlineAtMs: monotonicMs() + RETRY_MS };
    return await retryTransient(async () => await work(await this.connectOnce()), options).catch(rethrow);
  }
}

/** Throws the error, marked as an outage if it is transient. It keeps its code. */
export function rethrow(error: unknown): never {
  throw isTransient(error) ? marked(new KvError(error.code, outageText(error), error.details)) : error;
}

/** For keys outside the queue's own, which the token of an adopted prefix may not open. */
export function undefinedIfForbidden(error: unknown): undefined {
  if (error instanceof KvError && error.code === "FORBIDDEN") return undefined;
  throw error;
}

/** The error of a mutation during an outage. */
export function unreachable(cause: Error): Error {
  return marked(Object.assign(new Error(outageText(cause), { cause }), { code: "ECONNREFUSED" }));
}

export function isOutage(error: unknown): error is Error {
  return error instanceof Error && outages.has(error);
}

function marked(error: Error): Error {
  outages.add(error);
  return error;
}

function outageText(cause: Error): string {
  return outages.has(cause) ? cause.message : UNREACHABLE + cause.message;
}
