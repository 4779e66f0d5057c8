import { isDeepStrictEqual } from "node:util";
import fc from "fast-check";
import { expect, test } from "vitest";
import { digestOfPlainData } from "../../../../shared/client/live-query/plain-data.ts";

test("plain data has the digest of its copy, and of nothing that differs", () => {
  const values = [undefined, null, 0, -0, 1, 1n, "1", "1;", "\ud800", "\ud801", true, new Date(0), new Date(1)];
  const data = fc.anything({ values: [fc.constantFrom(...values)], key: fc.constantFrom("0", "length"), maxKeys: 2 });
  fc.assert(
    fc.property(data, data, (one, other) => {
      expect(digestOfPlainData(structuredClone(one))).toBe(digestOfPlainData(one) ?? "a digest");
      if (!isDeepStrictEqual(one, other)) expect(digestOfPlainData(one)).not.toBe(digestOfPlainData(other));
    }),
    { numRuns: 2_000 },
  );
});

test("the smallest difference changes the digest, at any place", () => {
  const numbers = [0, -0, 1, 1 + Number.EPSILON, Number.NaN, Infinity, 1n, 2n ** 64n, 2n ** 64n + 1n];
  const texts = ["", "1", "a", "A", "a ", "null", "\u00e9", "e\u0301", "\ud800", "\ud801"];
  const dates = [0, 1, 1_000, 86_400_000, Number.NaN].map((ms) => new Date(ms));
  const shapes = [[], {}, [[]], [[], []], [[[]]], [undefined], [1, 2], [2, 1], { a: undefined }, { a: 1 }, { b: 1 }];
  const values = [undefined, null, true, false, new Date(0).toISOString(), ...numbers, ...texts, ...dates, ...shapes];
  const places = [(value: unknown) => value, (value: unknown) => [0, value], (value: unknown) => ({ a: { value } })];
  for (const place of places)
    expect(new Set(values.map((value) => digestOfPlainData(place(value)))).size).toBe(values.length);
});

test("whatever may hide a difference has no digest", () => {
  const cycle: unknown[] = [];
  cycle.push(cycle, cycle);
  const getter = Object.defineProperty({}, "now", { get: () => 1 });
  const hiding = [new Map(), new URL("http://a"), () => 1, getter, { [Symbol("a")]: 1 }, new Proxy({}, {}), cycle];
  expect(hiding.map((value) => digestOfPlainData({ value }))).toEqual(hiding.map(() => undefined));
});
