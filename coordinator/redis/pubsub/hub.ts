// What the pub/sub clients of one context (context.ts) share: the link to the leader, which relays
// all messages, the encoded frames, and the counts for INFO.
import type { Channels } from "./channels.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { RedisError } from "../resp.ts";
import type { SubscriptionCounts } from "./counts.ts";
import { MessageFrames } from "./frames.ts";

/** An outage affects all clients, and one line says enough. */
const WARNING_INTERVAL_MS = 10_000;

export class Hub {
  readonly frames = new MessageFrames();
  readonly counts: SubscriptionCounts;
  readonly #channels: Channels | undefined;
  readonly #log: (text: string) => void;
  readonly #warnedAtMs = new Map<string, number>();

  /** @param channels Undefined for a store that is not a cluster. */
  constructor(channels: Channels | undefined, counts: SubscriptionCounts, log: (text: string) => void) {
    this.counts = counts;
    this.#channels = channels;
    this.#log = log;
  }

  /** @throws RedisError if the store is not a cluster */
  get channels(): Channels {
    if (this.#channels === undefined) throw new RedisError("NOPERM this store does not relay messages");
    return this.#channels;
  }

  /** Logs a problem that clients get no error reply for. Rate-limited for each `what`. */
  warn(what: string, why: string): void {
    const nowMs = monotonicMs();
    if (nowMs - (this.#warnedAtMs.get(what) ?? -Infinity) < WARNING_INTERVAL_MS) return;
    this.#warnedAtMs.set(what, nowMs);
    this.#log(`${what}: ${why}`);
  }

  async close(): Promise<void> {
    await this.#channels?.close();
  }
}
