// The leader's table of subscriptions: against a plain list, and at its limits.
import fc from "fast-check";
import { expect, test } from "vitest";
import { Subscriptions } from "../../../../coordinator/core/pubsub/subscriptions.ts";
import { globMatcher } from "../../../../shared/glob.ts";
import {
  CHANNEL_BYTES_MAX,
  CHANNEL_LIST_BYTES_MAX,
  PATTERN_WILDCARD_BYTES_MAX,
  PATTERNS_MAX,
  PORT_SUBSCRIPTIONS_MAX,
  SUBSCRIBED_BYTES_MAX,
  SUBSCRIPTIONS_MAX,
} from "../../../../shared/limits.ts";
import { LONG } from "../../../support/long.ts";

const work = () => ({ stepsLeft: 1e9 });

test("a message reaches the same subscribers as with a plain list", () => {
  const name = fc.string({ unit: fc.constantFrom("a", "a", "b", "*", "?", "[", "]", "\\", "\xff"), maxLength: 3 });
  const step = fc.record({
    action: fc.constantFrom("add", "add", "add", "remove", "removeSubscriber", "removePort"),
    port: fc.nat(1),
    subscriber: fc.nat(1),
    kind: fc.constantFrom("channel", "pattern"),
    name,
  });
  const property = fc.property(fc.array(step, { size: "medium" }), fc.array(name), (steps, channels) => {
    const table = new Subscriptions();
    let list: typeof steps = [];
    for (const each of steps) {
      const { action, port, subscriber, kind, name } = each;
      table[action](port, subscriber, kind, name);
      const isSame = (other: typeof each) => other.kind === kind && other.name === name;
      const isHit = (other: typeof each) =>
        action === "removePort" ||
        (other.subscriber === subscriber && (action === "removeSubscriber" || isSame(other)));
      list = [...list.filter((other) => other.port !== port || !isHit(other)), ...(action === "add" ? [each] : [])];
    }
    for (const channel of [...channels, ...steps.map((each) => each.name)]) {
      const expected = new Map<number, number>();
      for (const { port, kind, name } of list)
        if (kind === "channel" ? name === channel : globMatcher(name)(channel, work()))
          expected.set(port, (expected.get(port) ?? 0) + 1);
      expect(table.audienceOf(channel, work())).toEqual(expected);
    }
    const namesOf = (kind: string) => new Set(list.filter((each) => each.kind === kind).map((each) => each.name));
    expect(new Set(table.channels(undefined, work()))).toEqual(namesOf("channel"));
    expect(table.patternCount).toBe(namesOf("pattern").size);
  });
  fc.assert(property, { numRuns: LONG ? 1_000 : 200 });
});

test("a message costs no step for other channels, or for patterns with another prefix", () => {
  const table = new Subscriptions();
  for (let index = 0; index < 1_000; index++) {
    table.add(1, 1, "channel", `room:${index}:a`);
    table.add(1, 1, "pattern", `room:${index}:*`);
  }
  const budget = { stepsLeft: 10 };
  expect(table.audienceOf("room:7:a", budget)).toEqual(new Map([[1, 2]]));
  expect(budget.stepsLeft).toBeGreaterThan(0);
});

const long = (index: number, start = "") => `${start}${index}`.padEnd(CHANNEL_BYTES_MAX, "x");
type Added = Parameters<Subscriptions["add"]>;

test.each<[string, number, (index: number) => Added]>([
  ["this port has", PORT_SUBSCRIPTIONS_MAX, (index) => [1, index >> 10, "channel", `${index % 1_024}`]],
  ["the cluster has 500000", SUBSCRIPTIONS_MAX, (index) => [index % 8, index >> 13, "channel", `${index % 8_191}`]],
  ["the subscribed names", SUBSCRIBED_BYTES_MAX / CHANNEL_BYTES_MAX, (index) => [1, 1, "channel", long(index)]],
  ["10000 patterns", PATTERNS_MAX, (index) => [1, 1, "pattern", `${index}:*`]],
  ["first wildcard", PATTERN_WILDCARD_BYTES_MAX / CHANNEL_BYTES_MAX, (index) => [1, 1, "pattern", long(index, "*")]],
])("at the limit of '%s', only a new subscription is refused, until another one ends", (text, limit, nth) => {
  const table = new Subscriptions();
  for (let index = 0; index < limit; index++) table.add(...nth(index));
  expect(() => table.add(...nth(limit))).toThrow(text);
  table.add(...nth(0));
  table.remove(...nth(0));
  table.add(...nth(limit));
  expect(() => table.add(...nth(0))).toThrow(text);
});

test("a list of channels is refused if it is too large, or its pattern takes too long", () => {
  const table = new Subscriptions();
  const fitting = CHANNEL_LIST_BYTES_MAX / CHANNEL_BYTES_MAX;
  for (let index = 0; index < fitting; index++) table.add(1, 1, "channel", long(index));
  expect(table.channels(undefined, work())).toHaveLength(fitting);
  table.add(1, 1, "channel", "one more");
  expect(() => table.channels(undefined, work())).toThrow("too many channels to list");
  expect(() => table.channels(`*${"x".repeat(500)}y`, work())).toThrow("too many channels to list");
  expect(table.channels("one*", work())).toEqual(["one more"]);
});
