import { expect, test } from "vitest";
import { ReadCache } from "../../../../coordinator/core/sequencer/read-cache.ts";
import type { ReadResult, WriteOp } from "../../../../shared/protocol/node-messages.ts";
import type { Stamp } from "../../../../shared/model/record.ts";

const MEBIBYTE = 1024 * 1024;
const STAMP: Stamp = [3, 1];
const SLOT = { stamp: STAMP };

function result(seq: number, value: string | null = `value ${seq}`): ReadResult {
  return { status: "ok", version: [3, seq], value, expiresAt: 0 };
}

function issued(seq: number, value: string | null = `value ${seq}`): WriteOp {
  return { op: "write", slot: 1, stamp: STAMP, key: "k", version: [3, seq], value, expiresAt: 0 };
}

/** A write, from the moment it is sent until a quorum has it. */
function written(cache: ReadCache, write: WriteOp, meanwhile: () => void = () => {}): void {
  const isCached = cache.writeIssued(write);
  meanwhile();
  if (isCached) cache.writeStored(write);
}

/** A cache that knows version 5 of the key, and was asked for it once. */
function cacheInUse(): ReadCache {
  const cache = new ReadCache(MEBIBYTE);
  cache.found("k", result(5), SLOT);
  cache.get("k", SLOT);
  return cache;
}

test("the cache knows what updates have found, with the version of the client's write; tombstones, too", () => {
  const cache = new ReadCache(MEBIBYTE);
  expect(cache.get("k", SLOT)).toBeUndefined();
  cache.found("k", { ...result(5), origin: [2, 9] }, SLOT);
  cache.found("gone", result(6, null), SLOT);
  expect(cache.get("k", SLOT)).toMatchObject({ value: "value 5", origin: [2, 9] });
  expect(cache.get("gone", SLOT)).toMatchObject({ value: null, origin: [3, 6] });
  expect(cache.hits).toBe(2);
});

test("while a write is in flight the cache gives no answer, and then the new value", () => {
  const cache = cacheInUse();
  written(cache, issued(6), () => expect(cache.get("k", SLOT)).toBeUndefined());
  expect(cache.get("k", SLOT)).toMatchObject({ value: "value 6", origin: [3, 6] });
});

test("a write that reaches its quorum late does not hide a newer one", () => {
  const cache = cacheInUse();
  const [late, newer] = [issued(6), issued(7)];
  cache.writeIssued(late);
  cache.get("k", SLOT);
  written(cache, newer, () => {
    cache.writeStored(late);
    expect(cache.get("k", SLOT)).toBeUndefined();
  });
  cache.writeStored(late);
  expect(cache.get("k", SLOT)).toMatchObject({ value: "value 7" });
});

test("after a write with an unknown outcome the cache gives no answer until an update has found the value", () => {
  const cache = cacheInUse();
  cache.writeIssued(issued(6));
  expect(cache.get("k", SLOT)).toBeUndefined();
  cache.found("k", result(8), SLOT);
  expect(cache.get("k", SLOT)).toMatchObject({ value: "value 8" });
});

test("values that were found at another stamp of the slot are not used", () => {
  const cache = cacheInUse();
  expect(cache.get("k", { stamp: [3, 2] })).toBeUndefined();
});

test("a key that no client updates is evicted by the second write", () => {
  const cache = cacheInUse();
  for (const seq of [6, 7]) written(cache, issued(seq));
  expect([cache.get("k", SLOT), cache.bytes]).toEqual([undefined, 0]);
});

test("after its first update a key is known, so that the next one needs no read", () => {
  const cache = new ReadCache(MEBIBYTE);
  cache.found("k", result(5), SLOT);
  written(cache, issued(6));
  expect(cache.get("k", SLOT)).toMatchObject({ value: "value 6" });
});

test("the cache keeps its memory limit, and the keys that are used", () => {
  const cache = new ReadCache(100_000);
  let bytesMost = 0;
  for (let number = 0; number < 10_000; number++) {
    cache.found(`key ${number}`, result(number, "v".repeat(number % 500)), SLOT);
    cache.get("key 0", SLOT);
    bytesMost = Math.max(bytesMost, cache.bytes);
  }
  expect(cache.get("key 0", SLOT)).toBeDefined();
  expect(cache.get("key 1", SLOT)).toBeUndefined();
  expect(cache.get("key 9999", SLOT)).toBeDefined();
  expect(bytesMost).toBeGreaterThan(50_000);
  expect(bytesMost).toBeLessThanOrEqual(101_000); // one entry may exceed it
});

test("the counted bytes are those of the entries", () => {
  const cache = new ReadCache(8_000);
  let bytesMost = 0;
  for (let step = 0; step < 5_000; step++) {
    const key = `key ${(step * 7) % 13}`;
    const value = "v".repeat((step * 31) % 240);
    if (step % 3 === 0) cache.found(key, result(step, value), SLOT);
    else if (step % 3 === 1) written(cache, { ...issued(step, value), key });
    else cache.get(key, SLOT);
    bytesMost = Math.max(bytesMost, cache.bytes);
  }
  expect(bytesMost).toBeLessThanOrEqual(8_500);
  // They grow too large, so that all of them are dropped.
  for (let number = 0; number < 13; number++)
    written(cache, { ...issued(6_000, "v".repeat(1_000)), key: `key ${number}` });
  expect(cache.bytes).toBe(0);
});

test("values that grow by writes keep the memory limit, too", () => {
  const cache = new ReadCache(100_000);
  let bytesMost = 0;
  for (const grown of [10, 100, 1_000, 5_000]) {
    for (let number = 0; number < 200; number++) {
      cache.get(`key ${number}`, SLOT);
      const write = { ...issued(grown + number, "v".repeat(grown)), key: `key ${number}` };
      if (grown === 10) cache.found(write.key, { status: "ok", version: write.version, value: "", expiresAt: 0 }, SLOT);
      else written(cache, write);
      bytesMost = Math.max(bytesMost, cache.bytes);
    }
  }
  expect(bytesMost).toBeGreaterThan(40_000);
  expect(bytesMost).toBeLessThanOrEqual(101_000);
});

test("very large values are not cached, and a cache of size 0 stays empty", () => {
  const cache = new ReadCache(MEBIBYTE);
  cache.found("k", result(5, "v".repeat(MEBIBYTE / 16)), SLOT);
  expect([cache.get("k", SLOT), cache.bytes]).toEqual([undefined, 0]);
  const none = new ReadCache(0);
  none.found("k", result(5, null), SLOT);
  expect([none.get("k", SLOT), none.bytes]).toEqual([undefined, 0]);
});

test("a key whose value grows too large is dropped", () => {
  const cache = cacheInUse();
  written(cache, issued(6, "v".repeat(MEBIBYTE / 16)));
  expect([cache.get("k", SLOT), cache.bytes]).toEqual([undefined, 0]);
});

test("a write that is acknowledged late does not bring back a dropped key", () => {
  const cache = new ReadCache(10_000);
  cache.found("k", result(5), SLOT);
  const late = issued(6);
  cache.writeIssued(late);
  for (let number = 0; number < 100; number++) cache.found(`key ${number}`, result(7), SLOT);
  cache.writeStored(late);
  expect(cache.get("k", SLOT)).toBeUndefined();
});
