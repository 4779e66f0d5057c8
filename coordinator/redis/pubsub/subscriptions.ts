// The channels and patterns of one Redis client.
//
// A subscription begins and ends where the leader's confirmation stands in the stream of messages,
// and the client's confirmation is sent at that place. So the client gets exactly the messages
// that PUBLISH has counted for it, and none after it has left subscribed mode.
import type { Subscriber, SubscriptionKind } from "./channels.ts";
import { KvError } from "../../../shared/errors.ts";
import { checkName } from "../../../shared/protocol/channels.ts";
import { detached, type ProtocolVersion } from "../resp.ts";
import { type Frame, frameOf } from "./frames.ts";
import type { Hub } from "./hub.ts";

interface Client {
  readonly version: ProtocolVersion;
  readonly push: (frame: Frame) => void;
  readonly close: () => void;
}

const CONFIRMATIONS = {
  subscribe: { channel: "subscribe", pattern: "psubscribe" },
  unsubscribe: { channel: "unsubscribe", pattern: "punsubscribe" },
} as const;

export class SessionSubscriptions implements Subscriber {
  readonly #hub: Hub;
  readonly #client: Client;
  readonly #names = { channel: new Set<string>(), pattern: new Set<string>() };
  /** Whether the client has ever asked for a subscription. */
  #isUsed = false;

  constructor(hub: Hub, client: Client) {
    this.#hub = hub;
    this.#client = client;
  }

  get size(): number {
    return this.#names.channel.size + this.#names.pattern.size;
  }

  sizeOf(kind: SubscriptionKind): number {
    return this.#names[kind].size;
  }

  /** @throws KvError at a limit. The names that were confirmed are subscribed */
  async subscribe(kind: SubscriptionKind, names: readonly string[]): Promise<void> {
    const { channels } = this.#hub;
    for (const name of names) checkName(name);
    this.#isUsed = true;
    const changes = names.map(detached).map((name) =>
      channels.subscribe(this, kind, name, () => {
        this.#add(kind, name);
        this.#confirm(CONFIRMATIONS.subscribe[kind], name);
      }),
    );
    await this.#settle(changes);
  }

  /** @param given Empty for all of this kind. */
  async unsubscribe(kind: SubscriptionKind, given: readonly string[]): Promise<void> {
    const names = given.length > 0 ? given : [...this.#names[kind]];
    const confirmed = (name: string): void => {
      this.#remove(kind, name);
      this.#confirm(CONFIRMATIONS.unsubscribe[kind], name);
    };
    if (names.length === 0) this.#confirm(CONFIRMATIONS.unsubscribe[kind], null);
    else if (this.size === 0) for (const name of names) confirmed(name);
    else
      await this.#settle(names.map((name) => this.#hub.channels.unsubscribe(this, kind, name, () => confirmed(name))));
  }

  /** Ends all subscriptions without a confirmation. */
  leave(): void {
    if (!this.#isUsed) return;
    this.#hub.channels.leave(this);
    for (const kind of ["channel", "pattern"] as const) for (const name of this.#names[kind]) this.#remove(kind, name);
  }

  message(channel: string, payload: string, pattern: string | undefined): void {
    this.#client.push(this.#hub.frames.get(channel, payload, pattern, this.#client.version));
  }

  lost(): void {
    this.#disconnect("the port has lost its link to the leader");
  }

  async #settle(changes: readonly Promise<void>[]): Promise<void> {
    const failure = (await Promise.allSettled(changes)).find((result) => result.status === "rejected");
    if (failure === undefined) return;
    const error: unknown = failure.reason;
    if (!(error instanceof KvError && (error.retryable || error.outcome === "unknown"))) throw error;
    // Clients repeat an unanswered SUBSCRIBE after they reconnect, but not a refused one.
    this.#disconnect(error.message);
  }

  #disconnect(why: string): void {
    this.#hub.warn("subscribers are disconnected, because they may miss messages", why);
    this.leave();
    this.#client.close();
  }

  #confirm(command: string, name: string | null): void {
    this.#client.push(frameOf([command, name, this.size], this.#client.version));
  }

  #add(kind: SubscriptionKind, name: string): void {
    if (this.#names[kind].has(name)) return;
    if (this.size === 0) this.#hub.counts.subscribers++;
    this.#names[kind].add(name);
    this.#hub.counts.add(kind, name, 1);
  }

  #remove(kind: SubscriptionKind, name: string): void {
    if (!this.#names[kind].delete(name)) return;
    if (this.size === 0) this.#hub.counts.subscribers--;
    this.#hub.counts.add(kind, name, -1);
  }
}
