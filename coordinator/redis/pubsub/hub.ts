// What the pub/sub clients of one Redis port share: the link to the leader, which relays all
// messages, the encoded frames, and the counts for INFO.
import type { Channels, SubscriptionKind } from "../../../shared/client/connection/channels.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { RedisError } from "../resp.ts";
import { MessageFrames } from "./frames.ts";

/** An outage affects all clients, and one line says enough. */
const WARNING_INTERVAL_MS = 10_000;

export class Hub {
  readonly frames = new MessageFrames();
  /** Clients with at least one subscription. */
  subscribers = 0;
  readonly #channels: Channels | undefined;
  readonly #log: (text: string) => void;
  /** How many clients have subscribed to each name. */
  readonly #counts = { channel: new Map<string, number>(), pattern: new Map<string, number>() };
  readonly #warnedAtMs = new Map<string, number>();

  /** @param channels Undefined for a store that is not a cluster. */
  constructor(channels: Channels | undefined, log: (text: string) => void) {
    this.#channels = channels;
    this.#log = log;
  }

  /** @throws RedisError if the store is not a cluster */
  get channels(): Channels {
    if (this.#channels === undefined) throw new RedisError("NOPERM this store does not relay messages");
    return this.#channels;
  }

  /** The number of channels or patterns that have a subscriber at this port. */
  distinct(kind: SubscriptionKind): number {
    return this.#counts[kind].size;
  }

  count(kind: SubscriptionKind, name: string, change: 1 | -1): void {
    const count = (this.#counts[kind].get(name) ?? 0) + change;
    if (count === 0) this.#counts[kind].delete(name);
    else this.#counts[kind].set(name, count);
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
