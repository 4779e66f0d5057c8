// Queries whose groups differ much in size, so that a page needs several reads of some of them.
import assert from "node:assert/strict";
import fc from "fast-check";
import { test } from "vitest";
import { anyOf } from "../../../../shared/client/client.ts";
import type { Fields } from "../../../../shared/json.ts";
import { SCAN_LIMIT_DEFAULT } from "../../../../shared/limits.ts";
import { firstOf } from "../../../support/first-of.ts";
import { LONG } from "../../../support/long.ts";
import { toArray } from "../../../support/to-array.ts";
import { declared, kv, names, prepared, schemaOf, useStore } from "./users.ts";

useStore();

const INDEXES = { indexes: { group: { by: ["group"] } } };
const GROUPS = [0, 1, 2, 3, 4, 5];
/** Two groups have both ends to themselves, and all share the middle. `iterate` needs two pages. */
const RECORDS = names(SCAN_LIMIT_DEFAULT + 20).map((id, at) => ({
  id,
  at,
  group: at < 35 ? 0 : at >= 85 ? 5 : at % 6,
}));

const isValid = ({ at }: Fields): boolean => Number(at) % 7 !== 3;

test("every way to read gives the page of a sorted array, with any mix of options", async () => {
  const plain = await prepared(INDEXES);
  await plain.insertMany(RECORDS);
  const strict = declared({ ...INDEXES, schema: schemaOf((value) => isValid(value) && value), onInvalid: () => {} });
  const calls = fc.record({
    way: fc.constantFrom("list", "transaction", "watch", "watchQuery", "iterate"),
    groups: fc.oneof(fc.constant(GROUPS), fc.subarray(GROUPS, { minLength: 1 })),
    skipsInvalid: fc.boolean(),
    every: fc.constantFrom(0, 0, 3),
    offset: fc.constantFrom(0, 2, 11),
    limit: fc.constantFrom(1, 9, 25),
    reverse: fc.boolean(),
  });
  const property = fc.asyncProperty(calls, async ({ way, groups, skipsInvalid, every, offset, limit, reverse }) => {
    const users = skipsInvalid ? strict : plain;
    const filter = every === 0 ? undefined : ({ at }: Fields): boolean => Number(at) % every === 0;
    const isRead = (record: Fields): boolean => !skipsInvalid || isValid(record);
    const sorted = (reverse ? RECORDS.toReversed() : RECORDS).filter(({ group }) => groups.includes(group));
    // Without a filter, `offset` also counts the invalid records.
    const rest = filter ? sorted.filter(isRead).filter(filter).slice(offset) : sorted.slice(offset).filter(isRead);
    const query = ["group", { group: anyOf(groups) }] as const;
    if (way === "iterate")
      return assert.deepEqual(await toArray(users.iterate(...query, { filter, reverse, offset })), rest);
    const options = { filter, reverse, limit };
    const page = await {
      list: () => users.list(...query, { ...options, offset }),
      transaction: () => kv.transaction((tx) => users.list(...query, { ...options, offset, tx })),
      watch: () => firstOf(users.watch(...query, { ...options, offset })),
      watchQuery: () => firstOf(kv.watchQuery((tx) => users.list(...query, { ...options, offset, tx }))),
    }[way]();
    assert.deepEqual(page.items, rest.slice(0, limit));
    const second = page.next === undefined ? [] : (await users.list(...query, { ...options, after: page.next })).items;
    assert.deepEqual(second, rest.slice(limit, 2 * limit));
  });
  await fc.assert(property, { numRuns: LONG ? 2_000 : 100 });
});
