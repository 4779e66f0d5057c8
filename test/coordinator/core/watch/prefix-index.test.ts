// The index of watched prefixes, against a search of all of them.
import fc from "fast-check";
import { expect, test } from "vitest";
import { PrefixIndex } from "../../../../coordinator/core/watch/prefix-index.ts";
import { LONG } from "../../../support/long.ts";

test("a key finds exactly the prefixes that it begins with", () => {
  const text = fc.string({ unit: fc.constantFrom("a", "b", "~", "/", "😀"), maxLength: 4 });
  const step = fc.record({ prefix: text, item: fc.nat(1), adds: fc.boolean(), rest: text });
  const property = fc.property(fc.array(step, { maxLength: 60, size: "max" }), (steps) => {
    const index = new PrefixIndex<number>();
    let pairs: (readonly [prefix: string, item: number])[] = [];
    for (const { prefix, item, adds, rest } of steps) {
      pairs = pairs.filter((pair) => pair[0] !== prefix || pair[1] !== item);
      if (adds) pairs.push([prefix, item]);
      index[adds ? "add" : "delete"](prefix, item);
      const expected = new Set(pairs.map(([each]) => each).filter((each) => (prefix + rest).startsWith(each)));
      expect(index.prefixesOf(prefix + rest).toSorted()).toEqual([...expected].toSorted());
    }
  });
  fc.assert(property, { numRuns: LONG ? 1_000 : 100 });
});
