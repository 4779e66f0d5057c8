import { deepEqual } from "node:assert/strict";
import { expect, test } from "vitest";
import { KEY_BYTES_MAX, RECEIPT_CHARS_MAX, RECEIPTS_BYTES_MAX } from "../../../shared/limits.ts";
import { fnv1a } from "../../../shared/model/hash.ts";
import type { Version } from "../../../shared/model/record.ts";
import { ReceiptRing } from "../../../storage-node/core/receipt-ring.ts";
import { between, pick, streamsOf } from "../../simulation/world/random.ts";
import { SEED } from "../../support/seed.ts";

type Row = readonly [Version, string];

/** The oldest first. All origins are in epoch 1. */
function allOf(ring: ReceiptRing, key: string, since: Version = [1, 0]): Row[] {
  const rows: Row[] = [];
  for (let upTo: Version = [2, 0]; ; upTo = [1, rows.at(-1)![0][1] - 1]) {
    const { receipts } = ring.page({ op: "receipts", key, upTo, since });
    if (receipts.length === 0) return rows.toReversed();
    rows.push(...receipts);
  }
}

test("keys with the same hash keep their own receipts", () => {
  const keys = ["costarring", "liquid"];
  expect(new Set(keys.map((key) => fnv1a(key, 0))).size).toBe(1);
  const ring = new ReceiptRing();
  for (const number of [1, 2]) for (const key of keys) ring.add(key, [1, number], key + number);
  expect(allOf(ring, "costarring", [1, 2])).toEqual([[[1, 2], "costarring2"]]);
});

test("it keeps exactly the latest receipts of each key, within its limit", () => {
  const random = streamsOf(SEED)("receipts");
  const ring = new ReceiptRing();
  const added = new Map<string, Row[]>(["a", "\ufeffa", "🍎", "k".repeat(KEY_BYTES_MAX)].map((key) => [key, []]));
  for (let number = 2 ** 40, bytes = 0; bytes < 2.5 * RECEIPTS_BYTES_MAX; number++) {
    const key = pick(random, [...added.keys()])!;
    const length = pick(random, [between(random, 20, 3_000), RECEIPT_CHARS_MAX]);
    const receipt = String(number).padEnd(length, pick(random, ["x", "語"]));
    ring.add(key, [1, number], receipt);
    added.get(key)!.push([[1, number], receipt]);
    bytes += Buffer.byteLength(receipt);
  }
  let keptBytes = 0;
  for (const [key, rows] of added) {
    const kept = allOf(ring, key);
    deepEqual(kept, rows.slice(-kept.length));
    for (const [, receipt] of kept) keptBytes += Buffer.byteLength(key + receipt);
  }
  expect(keptBytes).toBeLessThan(RECEIPTS_BYTES_MAX);
  expect(keptBytes).toBeGreaterThan(RECEIPTS_BYTES_MAX / 3);
});
