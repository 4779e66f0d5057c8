// C12: what a scan concludes from the lists of several replicas, for all that they can have.
import { deepEqual } from "node:assert/strict";
import { test } from "vitest";
import type { ComparedKey } from "../../../../coordinator/core/replicas/listing.ts";
import { isUnclear, merge } from "../../../../coordinator/core/scan/list-window.ts";
import type { ListedRow } from "../../../../shared/protocol/node-messages.ts";
import { tuples } from "../../../models/subsets.ts";

const TIME = 100;
/** The oldest first, each with the size of its value. */
const COPIES: readonly { readonly row?: ListedRow; readonly size?: number }[] = [
  {},
  { row: [0, "k", [1, 9], 0, 0, [1, 5], "old"], size: 3 },
  { row: [0, "k", [2, 1], 1, 0], size: 0 },
  { row: [0, "k", [2, 2], 0, TIME], size: 7 },
  { row: [0, "k", [2, 10], 0, TIME + 1, [2, 3], "newest"], size: 6 },
];

test.each([1, 2, 3])("of %i lists, the newest copy counts, and needs a read unless all have it", (count) => {
  for (const copies of tuples(COPIES, count)) {
    const newest = COPIES.findLast((copy) => copies.includes(copy))!;
    if (!newest.row) continue;
    const [, , version, tombstone, expiresAt, origin, value] = newest.row;
    const compared = { members: ["A", "B", "C"].slice(0, count) };
    const key = { key: "k", compared, rows: copies.map(({ row }) => row), sizes: copies.map(({ size }) => size) };
    const merged = merge(key as unknown as ComparedKey, TIME);
    const isAgreed = copies.every((copy) => copy === newest);
    const hasExpired = expiresAt === TIME;
    const content = value === undefined ? undefined : { value, origin, expiresAt };
    const facts = { version, tombstone: tombstone === 1, hasExpired, isAgreed, bytes: newest.size, content };
    deepEqual(merged, { slot: 0, key: "k", ...facts });
    deepEqual(isUnclear(merged), hasExpired || !isAgreed);
  }
});
