// The pub/sub half of a Redis port in a simulated cluster: the real module, on the real client
// library. It records its calls and their results for checkers/pubsub.ts.
import { assert } from "../../../shared/assert.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { type Channels, openChannels, type Subscriber } from "../../../coordinator/redis/pubsub/channels.ts";
import { KvError } from "../../../shared/errors.ts";
import type { Published, PubSubHistory, Subscribed } from "../checkers/pubsub.ts";
import { Process } from "../world/process.ts";
import type { World } from "../world/world.ts";
import { libraryClient } from "./library-client.ts";

export interface Subscription {
  readonly record: Subscribed;
  /** Never rejects. */
  unsubscribe(): Promise<void>;
  leave(): void;
}

export class PubSubPort {
  readonly name: string;
  readonly channels: Channels;
  readonly #world: World;
  readonly #history: PubSubHistory;
  readonly #kv: KvClient;

  /** Needs virtual time. */
  constructor(world: World, history: PubSubHistory, name: string) {
    this.name = name;
    this.#world = world;
    this.#history = history;
    this.#kv = libraryClient(world, new Process(name, world.timers), 2_000);
    this.channels = openChannels(this.#kv);
  }

  /** Resolves with the record, whatever the outcome. */
  async publish(channel: string, bytes = 0): Promise<Published> {
    const { timers } = this.#world;
    const { published } = this.#history;
    const call = { number: published.length, port: this.name, channel, calledAt: timers.now };
    const record: Published = { ...call, outcome: "pending", settledAt: Infinity, receivers: 0 };
    published.push(record);
    try {
      record.receivers = await this.channels.publish(channel, String(record.number).padEnd(bytes));
      record.outcome = "ok";
    } catch (error) {
      record.outcome = transient(error).outcome;
    }
    record.settledAt = timers.now;
    this.#world.trace(`${this.name}: message ${record.number} to ${channel}: ${record.outcome}`);
    return record;
  }

  /** Resolves when it is confirmed, or has failed. @param name A pattern if it ends with a star. */
  async subscribe(name: string): Promise<Subscription> {
    const { timers } = this.#world;
    const { published, subscribed } = this.#history;
    const kind = name.endsWith("*") ? "pattern" : "channel";
    const record: Subscribed = {
      name: `subscriber ${subscribed.length} of ${name} at ${this.name}`,
      wants: (channel) => (kind === "pattern" ? channel.startsWith(name.slice(0, -1)) : channel === name),
      received: [],
      confirmedAt: Infinity,
      unsubscribedAt: Infinity,
      endedAt: Infinity,
    };
    subscribed.push(record);
    const end = (how: string): void => {
      record.endedAt = Math.min(record.endedAt, timers.now);
      this.#world.trace(`${record.name} ${how}`);
    };
    const subscriber: Subscriber = {
      message: (_channel, message) => {
        assert(record.confirmedAt < Infinity && record.endedAt === Infinity, `${record.name} is subscribed`);
        record.received.push(published[Number.parseInt(message, 10)] as Published);
      },
      lost: () => end("is lost"),
    };
    const leave = (): void => {
      this.channels.leave(subscriber);
      end("leaves");
    };
    const failed = (error: unknown): void => {
      transient(error);
      leave();
    };
    const unsubscribe = async (): Promise<void> => {
      const askedAt = timers.now;
      const confirmed = (): void => {
        if (record.endedAt === Infinity) record.unsubscribedAt = askedAt;
        leave();
      };
      await this.channels.unsubscribe(subscriber, kind, name, confirmed).catch(failed);
    };
    await this.channels.subscribe(subscriber, kind, name, () => (record.confirmedAt = timers.now)).catch(failed);
    return { record, unsubscribe, leave };
  }

  async close(): Promise<void> {
    await this.channels.close();
    await this.#kv.close();
  }
}

/** @throws the error unless a fault can cause it */
function transient(error: unknown): KvError {
  if (error instanceof KvError && error.retryable) return error;
  throw error;
}
