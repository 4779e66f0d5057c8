// The hash decides in which slot a key is, so it must never change. The expected values come from
// the reference implementation of xxHash.
import { describe, expect, test } from "vitest";
import { entryDigest, partitionKeyOf, hash32, PARTITIONED_SEED_MIN, slotOf } from "../../../shared/model/hash.ts";

describe("hash32", () => {
  test.each([
    ["", 0, 0x02cc5d05],
    ["", 0x9e3779b1, 0x36b78ae7],
    ["a", 0, 0x550d7456],
    ["abc", 0, 0x32d153ff],
    ["Nobody inspects the spammish repetition", 0, 0xe2293b2f],
    ["user:1:profile:42", 7, 0x92234e57],
    ["日本語 😀 é", 0xffffffff, 0xc89f1c2b],
    ["0123456789abcdef".repeat(500) + "xyz", 0x80000000, 0xf37f087e],
  ])("%j with seed %d has the hash of the reference implementation", (text, seed, expected) => {
    expect(hash32(text, seed)).toBe(expected);
  });

  test("a hash is an unsigned 32-bit integer", () => {
    for (let number = 0; number < 1_000; number++) {
      const hash = hash32(`key-${number}`, (number * 0x9e3779b1) >>> 0);
      expect(Number.isInteger(hash) && hash >= 0 && hash < 2 ** 32).toBe(true);
    }
  });

  test("texts that are not ASCII are hashed as UTF-8", () => {
    const texts = ["é", "e\u0301", "e", "Ã©", "日本", "😀"];
    expect(new Set(texts.map((text) => hash32(text, 7))).size).toBe(texts.length);
  });

  test("another seed gives another hash", () => {
    expect(hash32("apple", 1)).not.toBe(hash32("apple", 2));
  });

  test("a text of 4 MiB can be hashed, and a short one after it", () => {
    const long = "x".repeat(4 * 1024 * 1024);
    expect(hash32(long, 0)).not.toBe(hash32(`${long.slice(1)}y`, 0));
    expect(hash32("abc", 0)).toBe(0x32d153ff);
  });
});

// Replicas compare digests, also those of other releases.
test.each([
  [[0, 0], ""],
  [[3, 10], "apple"],
  [[4_294_967_295, 281_474_976_710_655], "user:1:profile:42"],
  [[12, 99_999_999_999_999], "日本語 😀 é"],
  [[1, 100_000], `${"long".repeat(255)}é`],
] as const)("the digest of version %j and a key comes from a text with both", ([epoch, n], key) => {
  const text = `${epoch}.${n} ${key}`;
  expect(entryDigest(key, [epoch, n])).toEqual([hash32(text, 0x48_4f_4c_44), hash32(text, 0x46_41_53_54)]);
});

describe("partition keys", () => {
  const SEED = PARTITIONED_SEED_MIN + 7;

  test.each([
    ["orders:ann~2026-12-22", "orders:ann"],
    ["orders:ann~", "orders:ann"],
    ["orders:ann~a~b", "orders:ann"],
    ["~db1:list~1", "~db1:list"],
    ["https://host/~ann/list", undefined],
    ["https://host/~ann/list~1", "https://host/~ann/list"],
    ["orders:ann", undefined],
    ["~", undefined],
    ["", undefined],
  ])("the partition key of %j is %j", (text, expected) => {
    expect(partitionKeyOf(text)).toBe(expected);
  });

  test("a key is in the slot of its partition key, unless the cluster is older", () => {
    const keys = Array.from({ length: 100 }, (_, number) => `orders:ann~${number}`);
    expect(new Set(keys.map((key) => slotOf(key, SEED)))).toEqual(new Set([slotOf("orders:ann", SEED)]));
    expect(new Set(keys.map((key) => slotOf(key, 7))).size).toBeGreaterThan(90);
  });

  test("the keys of a Redis database are in many slots, although they begin with ~", () => {
    const keys = Array.from({ length: 100 }, (_, number) => `~db1:${number}`);
    expect(new Set(keys.map((key) => slotOf(key, SEED))).size).toBeGreaterThan(90);
    expect(slotOf("~db1:list~1", SEED)).toBe(slotOf("~db1:list~2", SEED));
  });

  test("keys without one stay in the slot that an older client computes", () => {
    for (const key of ["apple", "~db1:apple", "https://host/~ann/"]) expect(slotOf(key, SEED)).toBe(slotOf(key, 7));
  });
});
