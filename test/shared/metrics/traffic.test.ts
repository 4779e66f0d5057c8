// Sampled hot keys against the true counts of Zipf-distributed traffic.
import fc from "fast-check";
import { expect, test } from "vitest";
import { Traffic } from "../../../shared/metrics/traffic.ts";
import { AppTable } from "../../../shared/model/applications.ts";
import { LONG } from "../../support/long.ts";
import { seededRandom } from "../../support/random.ts";

const tableOf = (...prefixes: readonly string[]): AppTable =>
  new AppTable(prefixes.map((prefix, n) => ({ name: `app${n}`, prefix, hidden: false, tokens: [] })));
const TABLE = tableOf("shop/", "shed:", "blog/");
const MINUTE_MS = 60_000;

/** Draws ranks below `keys`, each with a probability proportional to 1 / (rank + 1) ** exponent. */
function zipf(keys: number, exponent: number, random: () => number): () => number {
  let sum = 0;
  const bounds = Float64Array.from({ length: keys }, (_, rank) => (sum += (rank + 1) ** -exponent));
  return () => {
    const drawn = random() * sum;
    let [low, high] = [0, keys - 1];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((bounds[middle] as number) < drawn) low = middle + 1;
      else high = middle;
    }
    return low;
  };
}

/** Spreads the operations evenly over a minute. */
function minuteOf(operations: number, keyOf: (n: number) => string): { traffic: Traffic; truth: Map<string, number> } {
  const [traffic, truth] = [new Traffic(), new Map<string, number>()];
  for (let n = 0; n < operations; n++) {
    const key = keyOf(n);
    traffic.count(key, TABLE, (n * (MINUTE_MS - 1)) / operations);
    truth.set(key, (truth.get(key) ?? 0) + 1);
  }
  return { traffic, truth };
}

function countsOf(traffic: Traffic, options: { prefix?: string; hot: number }): Map<string, number> {
  const { hot } = traffic.report(MINUTE_MS - 1, options);
  return new Map(hot.map(([key, perSecond]) => [key, Math.round((perSecond * (MINUTE_MS - 1)) / 1_000)]));
}

test("Zipf traffic: each key with 2 % is found within 30 %, and no key is much overrated", () => {
  const shape = fc.record({
    operations: fc.constantFrom(500, 20_000, 200_000),
    keys: fc.constantFrom(5, 1_000, 50_000),
    exponent: fc.constantFrom(0, 0.8, 0.99, 1.5),
    seed: fc.nat(),
  });
  const property = fc.property(shape, ({ operations, keys, exponent, seed }) => {
    const rank = zipf(keys, exponent, seededRandom(seed));
    const { traffic, truth } = minuteOf(operations, () => `shop/${rank()}`);
    const found = countsOf(traffic, { hot: 100 });
    for (const [key, count] of truth)
      if (count >= 0.02 * operations) expect(Math.abs((found.get(key) ?? 0) - count), key).toBeLessThan(0.3 * count);
    for (const [key, count] of found) expect(count, key).toBeLessThan(1.3 * (truth.get(key) ?? 0) + 0.004 * operations);
  });
  fc.assert(property, { numRuns: LONG ? 50 : 10 });
});

test("light traffic is counted exactly, also beside an application with heavy traffic", () => {
  const { traffic, truth } = minuteOf(100_000, (n) => (n % 1_000 === 0 ? `blog/${n % 7}` : `shop/${n % 3}`));
  const own = new Map([...truth].filter(([key]) => key.startsWith("blog/")));
  expect(countsOf(traffic, { prefix: "blog/", hot: 10 })).toEqual(own);
  expect(traffic.report(MINUTE_MS - 1, { prefix: "blog/" }).apps).toEqual([["blog/", 100, expect.closeTo(100 / 60)]]);
});

test("a loop over a few keys shows each of them", () => {
  const { traffic } = minuteOf(200_000, (n) => `k${n % 4}`);
  const shares = [...countsOf(traffic, { hot: 10 }).values()].map((count) => count / 200_000);
  expect(shares).toEqual(Array.from({ length: 4 }, () => expect.closeTo(0.25, 1)));
});

test("random prefixes: each key counts for the application whose prefix it has", () => {
  const text = fc.string({ unit: fc.constantFrom("a", "b", "/", "😀", "😁"), minLength: 1, maxLength: 5 });
  const property = fc.property(fc.uniqueArray(text), fc.array(text, { size: "medium" }), (drawn, keys) => {
    const table = tableOf(...drawn.filter((one) => !drawn.some((other) => other !== one && other.startsWith(one))));
    const [traffic, truth] = [new Traffic(), new Map([["", 0]])];
    for (const key of keys) {
      traffic.count(key, table, 0);
      const prefix = table.applications.find((one) => key.startsWith(one.prefix))?.prefix ?? "";
      truth.set(prefix, (truth.get(prefix) ?? 0) + 1);
    }
    expect(new Map(traffic.report(0, {}).apps.map(([prefix, total]) => [prefix, total]))).toEqual(truth);
  });
  fc.assert(property);
});

test("after a burst, one operation counts as one, and a minute later as none", () => {
  const { traffic } = minuteOf(50_000, () => "shop/burst");
  traffic.count("shop/single", TABLE, 2 * MINUTE_MS);
  expect(traffic.report(2 * MINUTE_MS, { hot: 10 }).hot).toEqual([["shop/single", 1 / 50]]);
  expect(traffic.report(3 * MINUTE_MS, { prefix: "shop/", hot: 10 })).toEqual({
    apps: [["shop/", 50_001, 0]],
    hot: [],
  });
});

test("a removed application is forgotten", () => {
  const { traffic } = minuteOf(10, () => "shop/a");
  traffic.count("shop/b", tableOf("blog/"), MINUTE_MS - 1);
  expect(countsOf(traffic, { hot: 10 })).toEqual(new Map([["shop/b", 1]]));
});

test("the definition of a collection is counted, but is no hot key", () => {
  const { traffic } = minuteOf(90, (n) => (n % 3 === 0 ? "shop/users::record:1" : "shop/users:definition~07"));
  expect([...countsOf(traffic, { hot: 1 })]).toEqual([["shop/users::record:1", 30]]);
  expect(traffic.report(MINUTE_MS - 1, { prefix: "shop/" }).apps[0]?.[1]).toBe(90);
});
