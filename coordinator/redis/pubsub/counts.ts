// Counts the subscriptions at one port, for INFO: those of operators, or of one application.
import type { SubscriptionKind } from "./channels.ts";

export class SubscriptionCounts {
  /** Clients with at least one subscription. */
  subscribers = 0;
  /** How many clients have subscribed to each name. */
  readonly #byName = { channel: new Map<string, number>(), pattern: new Map<string, number>() };

  /** The number of channels or patterns that have a subscriber. */
  distinct(kind: SubscriptionKind): number {
    return this.#byName[kind].size;
  }

  add(kind: SubscriptionKind, name: string, change: 1 | -1): void {
    const count = (this.#byName[kind].get(name) ?? 0) + change;
    if (count === 0) this.#byName[kind].delete(name);
    else this.#byName[kind].set(name, count);
  }
}
