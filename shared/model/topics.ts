// An index of subscribed channels and patterns, which finds those that a message belongs to. The
// leader uses it to find ports, and each port to find its subscribers.
//
// Patterns are grouped by their literal prefix. So a message to `chat:7` is matched against
// `chat:*` and `*:7`, and never against `news:*`.
import { globMatcher, literalPrefix, type Matcher, type StepBudget } from "../glob.ts";

export type SubscriptionKind = "channel" | "pattern";

export interface Topic<Value> {
  readonly kind: SubscriptionKind;
  readonly name: string;
  readonly value: Value;
}

export class Topics<Value> {
  readonly #byName = { channel: new Map<string, Topic<Value>>(), pattern: new Map<string, Topic<Value>>() };
  /** By the length of the prefix, and then by the prefix. A matcher gets the rest of a channel. */
  readonly #matchers = new Map<number, Map<string, Map<Topic<Value>, Matcher>>>();

  all(kind: SubscriptionKind): ReadonlyMap<string, Topic<Value>> {
    return this.#byName[kind];
  }

  /** The name must be new. */
  add(kind: SubscriptionKind, name: string, value: Value): Topic<Value> {
    const topic = { kind, name, value };
    this.#byName[kind].set(name, topic);
    if (kind === "channel") return topic;
    const prefix = literalPrefix(name);
    const byPrefix = this.#matchers.get(prefix.length) ?? new Map<string, Map<Topic<Value>, Matcher>>();
    const group = byPrefix.get(prefix) ?? new Map<Topic<Value>, Matcher>();
    group.set(topic, globMatcher(name.slice(prefix.length)));
    this.#matchers.set(prefix.length, byPrefix.set(prefix, group));
    return topic;
  }

  delete(topic: Topic<Value>): void {
    this.#byName[topic.kind].delete(topic.name);
    if (topic.kind === "channel") return;
    const prefix = literalPrefix(topic.name);
    const byPrefix = this.#matchers.get(prefix.length);
    const group = byPrefix?.get(prefix);
    group?.delete(topic);
    if (group?.size === 0) byPrefix?.delete(prefix);
    if (byPrefix?.size === 0) this.#matchers.delete(prefix.length);
  }

  /**
   * The channel itself if it is subscribed, and then the patterns that match it.
   * @param work Charged with the steps. Matching never gives up, because that would lose a message.
   */
  matching(channel: string, work?: StepBudget): Topic<Value>[] {
    const exact = this.#byName.channel.get(channel);
    const found = exact === undefined ? [] : [exact];
    for (const [length, byPrefix] of this.#matchers) {
      const group = length <= channel.length ? byPrefix.get(channel.slice(0, length)) : undefined;
      if (group === undefined) continue;
      const rest = channel.slice(length);
      const budget = { stepsLeft: Number.MAX_SAFE_INTEGER };
      for (const [topic, matches] of group) if (matches(rest, budget)) found.push(topic);
      if (work) work.stepsLeft -= group.size + (Number.MAX_SAFE_INTEGER - budget.stepsLeft);
    }
    return found;
  }
}
