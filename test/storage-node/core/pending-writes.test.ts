// N4: the writes that are not durable yet can be found by key.
import assert from "node:assert/strict";
import { expect, test } from "vitest";
import { PendingWrites, type PendingWrite, pendingBytesOf } from "../../../storage-node/core/pending-writes.ts";
import { collected } from "../../support/collect-garbage.ts";
import { seededRandom } from "../../support/random.ts";

function write(key: string, position: number, value = "v"): PendingWrite {
  const version = [1, position] as const;
  const record = { version, origin: version, value, operation: "", expiresAt: 0 };
  return { type: "write", slot: 0, key, record, handle: -1, position };
}

test("N4: the newest write of a key is found until it is durable itself", () => {
  const pending = new PendingWrites();
  pending.add(write("k", 1));
  pending.add(write("k", 2));
  expect(pending.find("k")?.position).toBe(2);
  pending.becameDurable(1);
  expect(pending.find("k")?.position).toBe(2);
  pending.becameDurable(2);
  expect(pending.find("k")).toBeUndefined();
});

test("the number and size of the writes that wait are known", () => {
  const pending = new PendingWrites();
  pending.add(write("a", 1, "long value"));
  pending.add(write("b", 3));
  expect(pending).toMatchObject({
    count: 2,
    bytes: pendingBytesOf("a", "long value") + pendingBytesOf("b", "v"),
  });
  pending.becameDurable(2);
  expect(pending).toMatchObject({ count: 1, bytes: pendingBytesOf("b", "v") });
  pending.becameDurable(3);
  expect(pending).toMatchObject({ count: 0, bytes: 0 });
});

test("durable writes leave memory, even if there is always another one that waits", async () => {
  const pending = new PendingWrites();
  const writes = Array.from({ length: 100 }, (_, index) => {
    const next = write(`key-${index}`, index + 1);
    pending.add(next);
    pending.becameDurable(index);
    return new WeakRef(next);
  });
  await collected(() => writes.filter((each) => each.deref() !== undefined).length < 5);
  expect(pending.count).toBe(1);
});

test("after random steps, a key gives the same write as a search through the whole log", () => {
  const seed = 20_261;
  const random = seededRandom(seed);
  const below = (bound: number): number => Math.floor(random() * bound);
  const pending = new PendingWrites();
  const log: PendingWrite[] = [];
  let durable = 0;
  for (let step = 0; step < 20_000; step++) {
    const key = `key-${below(20)}`;
    if (below(10) > 0) {
      log.push(write(key, log.length + 1));
      pending.add(log.at(-1) as PendingWrite);
    } else if (durable < log.length) {
      durable += 1 + below(log.length - durable);
      pending.becameDurable(durable);
    }
    const expected = log.slice(durable).findLast((one) => one.key === key);
    assert.equal(pending.find(key), expected, `seed ${seed}, step ${step}`);
    assert.equal(pending.count, log.length - durable);
  }
});
