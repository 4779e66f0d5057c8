// Each limit of a transaction admits exactly its number.
import { expect, test } from "vitest";
import { atomicOperation } from "../../../../coordinator/core/transactions/request.ts";
import { ATOMIC_CHECKED_KEYS_MAX, ATOMIC_KEYS_MAX, ATOMIC_RANGE_KEYS_MAX } from "../../../../shared/limits.ts";
import { PARTITIONED_SEED_MIN } from "../../../../shared/model/hash.ts";
import type { AtomicRequest } from "../../../../shared/protocol/atomic.ts";

const keys = (count: number): string[] => Array.from({ length: count }, (_, n) => `key ${n}`);
const absent = (count: number) => keys(count).map((key) => ({ key, version: null }));
const range = (key: string, count: number) => ({ key, from: "", version: `keys:${count}:0:0` });

test.each<[string, number, (count: number) => Partial<Pick<AtomicRequest, "checks" | "changes">>]>([
  ["changed keys", ATOMIC_KEYS_MAX, (count) => ({ changes: keys(count).map((key) => ({ op: "delete", key })) })],
  ["checked keys", ATOMIC_CHECKED_KEYS_MAX, (count) => ({ checks: absent(count) })],
  ["keys that are checked twice", ATOMIC_CHECKED_KEYS_MAX, (count) => ({ checks: [...absent(count), ...absent(9)] })],
  ["checked keys and ranges", ATOMIC_CHECKED_KEYS_MAX, (count) => ({ checks: [...absent(count - 1), range("a~", 0)] })],
  ["keys in all ranges", ATOMIC_RANGE_KEYS_MAX, (count) => ({ checks: [range("a~", count - 9), range("b~", 9)] })],
])("%s: %i, and no more", (_what, max, requestOf) => {
  const parse = (count: number): unknown =>
    atomicOperation(1, { op: "atomic", id: 1, ...requestOf(count) }, { seed: PARTITIONED_SEED_MIN, startedAt: 0 });
  expect(parse(max)).toHaveProperty("type", "atomic");
  expect(() => parse(max + 1)).toThrow(`at most ${max} keys`);
});
