// Judges a history of pub/sub by what publishers and subscribers have seen (P3 to P6). A broken
// lease (P1, P2) shows as a missed message. Times are those of the simulated world.

/**
 * A single fault takes at most 5 s to notice (P4). Here a leader may also hang, resume while it is
 * cut off, and hang again.
 */
export const LOST_WITHIN_MS = 12_000;

export interface Published {
  /** Its place in the history. So those of one port are in the order of the calls. */
  readonly number: number;
  readonly port: string;
  readonly channel: string;
  readonly calledAt: number;
  outcome: "pending" | "ok" | "failed" | "unknown";
  settledAt: number;
  receivers: number;
}

/** One subscriber with one channel or pattern. Times are infinite until the event happens. */
export interface Subscribed {
  readonly name: string;
  readonly wants: (channel: string) => boolean;
  readonly received: Published[];
  confirmedAt: number;
  /** When it asked to unsubscribe, if that was confirmed. */
  unsubscribedAt: number;
  /** When it was lost, left, or had its unsubscribe confirmed. */
  endedAt: number;
}

export interface PubSubHistory {
  readonly published: Published[];
  readonly subscribed: Subscribed[];
}

/** @param now The end of the history. @returns the first violation, beginning with its rule */
export function violationOfPubSub({ published, subscribed }: PubSubHistory, now: number): string | undefined {
  for (const subscriber of subscribed) {
    const violation = wrongDelivery(subscriber) ?? missedMessage(subscriber, published, now);
    if (violation !== undefined) return violation;
  }
  const deliveries = new Map<Published, number>();
  for (const message of subscribed.flatMap(({ received }) => received))
    deliveries.set(message, (deliveries.get(message) ?? 0) + 1);
  for (const [{ number, outcome, receivers }, count] of deliveries)
    if (outcome === "ok" && count > receivers) return `P5: message ${number} had ${count} receivers, not ${receivers}`;
  return undefined;
}

function wrongDelivery({ name, wants, received }: Subscribed): string | undefined {
  for (const [index, message] of received.entries()) {
    const text = `${name} received message ${message.number}`;
    const earlier = received.slice(0, index);
    if (!wants(message.channel)) return `P3: ${text} of ${message.channel}`;
    if (message.outcome === "failed") return `P5: ${text}, which was reported as failed`;
    if (earlier.includes(message)) return `P5: ${text} twice`;
    const overtaker = earlier.find((other) => precedes(message, other));
    if (overtaker) return `P6: ${text} after ${overtaker.number}`;
  }
  return undefined;
}

function missedMessage(subscriber: Subscribed, published: readonly Published[], now: number): string | undefined {
  const { name, wants, received, confirmedAt, unsubscribedAt, endedAt } = subscriber;
  const has = new Set(received);
  for (const message of published) {
    const isOwed = message.outcome === "ok" && message.calledAt > confirmedAt && wants(message.channel);
    if (!isOwed || has.has(message) || message.calledAt > endedAt) continue;
    const text = `${name} missed message ${message.number}`;
    const later = received.find((other) => precedes(message, other));
    if (later) return `P3: ${text}, and received ${later.number}`;
    if (message.settledAt < unsubscribedAt && unsubscribedAt < Infinity) return `P3: ${text}, and unsubscribed`;
    if (Math.min(endedAt, now) > message.settledAt + LOST_WITHIN_MS) return `P4: ${text}, and stayed connected`;
  }
  return undefined;
}

function precedes(one: Published, other: Published): boolean {
  if (one.port === other.port) return one.number < other.number;
  return one.outcome === "ok" && one.settledAt < other.calledAt;
}
