// The leader's table of subscriptions, with its limits. A subscriber is a number that its port has
// chosen. Subscribing and unsubscribing are idempotent.
//
// Each application has a table of its own, so no pattern or listing can reach another's channels.
// The limits protect the leader's memory, and apply to all tables together.
import { KvError } from "../../../shared/errors.ts";
import { globMatcher, literalPrefix, type StepBudget } from "../../../shared/glob.ts";
import {
  CHANNEL_LIST_BYTES_MAX,
  PATTERN_WILDCARD_BYTES_MAX,
  PATTERNS_MAX,
  PORT_SUBSCRIPTIONS_MAX,
  SUBSCRIBED_BYTES_MAX,
  SUBSCRIPTIONS_MAX,
} from "../../../shared/limits.ts";
import { type SubscriptionKind, type Topic, Topics } from "../../../shared/model/topics.ts";
import type { ClientNumber } from "../sequencer/operation.ts";

/** For one listing. Enough for an ordinary pattern and the most channels that can exist. */
const LIST_STEPS_MAX = 20_000_000;

/** The number of subscribers at each port. */
type Audience = Map<ClientNumber, number>;

interface PortSubscriptions {
  readonly bySubscriber: Map<number, Set<Topic<Audience>>>;
  count: number;
}

/** What all tables of a leader hold together. */
export interface Totals {
  subscriptions: number;
  patterns: number;
  nameBytes: number;
  wildcardBytes: number;
}

export function emptyTotals(): Totals {
  return { subscriptions: 0, patterns: 0, nameBytes: 0, wildcardBytes: 0 };
}

export class Subscriptions {
  readonly #topics = new Topics<Audience>();
  readonly #ports = new Map<ClientNumber, PortSubscriptions>();
  readonly #totals: Totals;

  constructor(totals = emptyTotals()) {
    this.#totals = totals;
  }

  get patternCount(): number {
    return this.#topics.all("pattern").size;
  }

  /** @throws KvError TOO_LARGE at a limit */
  add(port: ClientNumber, subscriber: number, kind: SubscriptionKind, name: string): void {
    const ofPort = this.#ports.get(port) ?? { bySubscriber: new Map<number, Set<Topic<Audience>>>(), count: 0 };
    const ofSubscriber = ofPort.bySubscriber.get(subscriber) ?? new Set();
    const known = this.#topics.all(kind).get(name);
    if (known !== undefined && ofSubscriber.has(known)) return;
    if (ofPort.count >= PORT_SUBSCRIPTIONS_MAX) throw full(`this port has ${PORT_SUBSCRIPTIONS_MAX} subscriptions`);
    if (this.#totals.subscriptions >= SUBSCRIPTIONS_MAX)
      throw full(`the cluster has ${SUBSCRIPTIONS_MAX} subscriptions`);
    const topic = known ?? this.#addTopic(kind, name);
    topic.value.set(port, (topic.value.get(port) ?? 0) + 1);
    ofPort.bySubscriber.set(subscriber, ofSubscriber.add(topic));
    this.#ports.set(port, ofPort);
    ofPort.count++;
    this.#totals.subscriptions++;
  }

  remove(port: ClientNumber, subscriber: number, kind: SubscriptionKind, name: string): void {
    const topic = this.#topics.all(kind).get(name);
    if (topic !== undefined) this.#remove(port, subscriber, topic);
  }

  removeSubscriber(port: ClientNumber, subscriber: number): void {
    for (const topic of this.#ports.get(port)?.bySubscriber.get(subscriber) ?? [])
      this.#remove(port, subscriber, topic);
  }

  removePort(port: ClientNumber): void {
    for (const subscriber of this.#ports.get(port)?.bySubscriber.keys() ?? []) this.removeSubscriber(port, subscriber);
    this.#ports.delete(port);
  }

  /** How many deliveries a message causes at each port. */
  audienceOf(channel: string, work: StepBudget): ReadonlyMap<ClientNumber, number> {
    const topics = this.#topics.matching(channel, work);
    if (topics.length === 1) return (topics[0] as Topic<Audience>).value;
    const audience: Audience = new Map();
    for (const { value } of topics) {
      for (const [port, count] of value) audience.set(port, (audience.get(port) ?? 0) + count);
      work.stepsLeft -= value.size;
    }
    return audience;
  }

  /** Patterns do not count. */
  subscriberCount(channel: string): number {
    let sum = 0;
    for (const count of this.#topics.all("channel").get(channel)?.value.values() ?? []) sum += count;
    return sum;
  }

  /** The channels that have subscribers. @throws KvError TOO_LARGE */
  channels(pattern: string | undefined, work: StepBudget): string[] {
    const matches = pattern === undefined ? () => true : globMatcher(pattern);
    const all = this.#topics.all("channel");
    const budget = { stepsLeft: LIST_STEPS_MAX };
    const found: string[] = [];
    let bytes = 0;
    for (const name of all.keys()) {
      if (matches(name, budget)) {
        found.push(name);
        bytes += name.length;
      }
      if (bytes > CHANNEL_LIST_BYTES_MAX || budget.stepsLeft < 0) break;
    }
    work.stepsLeft -= all.size + LIST_STEPS_MAX - budget.stepsLeft;
    if (bytes <= CHANNEL_LIST_BYTES_MAX && budget.stepsLeft >= 0) return found;
    throw new KvError("TOO_LARGE", "there are too many channels to list: use a pattern with a longer literal prefix");
  }

  #addTopic(kind: SubscriptionKind, name: string): Topic<Audience> {
    if (this.#totals.nameBytes + name.length > SUBSCRIBED_BYTES_MAX)
      throw full(`the subscribed names have ${SUBSCRIBED_BYTES_MAX} bytes together`);
    if (kind === "pattern" && this.#totals.patterns >= PATTERNS_MAX)
      throw full(`the cluster has ${PATTERNS_MAX} patterns`);
    if (this.#totals.wildcardBytes + wildcardBytes(kind, name) > PATTERN_WILDCARD_BYTES_MAX)
      throw full(`all patterns have ${PATTERN_WILDCARD_BYTES_MAX} bytes from their first wildcard on`);
    this.#totals.nameBytes += name.length;
    this.#totals.wildcardBytes += wildcardBytes(kind, name);
    if (kind === "pattern") this.#totals.patterns++;
    return this.#topics.add(kind, name, new Map());
  }

  #remove(port: ClientNumber, subscriber: number, topic: Topic<Audience>): void {
    const ofPort = this.#ports.get(port);
    const ofSubscriber = ofPort?.bySubscriber.get(subscriber);
    if (ofPort === undefined || ofSubscriber?.delete(topic) !== true) return;
    if (ofSubscriber.size === 0) ofPort.bySubscriber.delete(subscriber);
    ofPort.count--;
    this.#totals.subscriptions--;
    const left = (topic.value.get(port) ?? 1) - 1;
    if (left > 0) topic.value.set(port, left);
    else topic.value.delete(port);
    if (topic.value.size > 0) return;
    this.#topics.delete(topic);
    if (topic.kind === "pattern") this.#totals.patterns--;
    this.#totals.nameBytes -= topic.name.length;
    this.#totals.wildcardBytes -= wildcardBytes(topic.kind, topic.name);
  }
}

/** What a pattern costs: the memory of its matcher, and the steps for each byte of a channel. */
function wildcardBytes(kind: SubscriptionKind, name: string): number {
  return kind === "pattern" ? name.length - literalPrefix(name).length : 0;
}

function full(what: string): KvError {
  return new KvError("TOO_LARGE", `cannot subscribe: ${what}, which is the limit. Unsubscribe from others first`);
}
