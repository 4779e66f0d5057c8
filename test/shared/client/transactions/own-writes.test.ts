// `tx.get` of a key that the transaction has written.
import assert from "node:assert/strict";
import fc from "fast-check";
import { expect, test } from "vitest";
import type { Entry, KvClient, Transaction } from "../../../../shared/client/client.ts";
import { advanceClockOf } from "../../../../shared/client/requests/test-clock.ts";
import { toArray } from "../../../support/to-array.ts";
import { kv, prepared, root, useStore } from "../collections/users.ts";

useStore();

const DAY_MS = 24 * 3_600_000;
const FAR_FUTURE = new Date("2100-01-01");

const step = fc.record({
  op: fc.constantFrom("get", "get", "put", "delete"),
  key: fc.constantFrom("a", "b~1"),
  value: fc.constantFrom<(string | Uint8Array)[]>("", "text", "日本 😀", Uint8Array.of(0, 255)),
  options: fc.constantFrom({}, { ttlMs: DAY_MS }, { expiresAt: FAR_FUTURE }, { keepTtl: false }),
});

function seenIn(entry: Entry | null): unknown {
  return entry && [entry.key, [...entry.bytes], entry.isText, typeof entry.ttlMs, typeof entry.expiresAt];
}

test("a program reads the same in a transaction as without one", async () => {
  const property = fc.asyncProperty(fc.array(step), async (steps) => {
    const run = async (on: KvClient | Transaction): Promise<unknown[]> => {
      const seen: unknown[] = [];
      for (const { op, key, value, options } of steps) {
        if (op === "get") seen.push(seenIn(await on.get(key)));
        else await (op === "put" ? on.put(key, value, options) : on.delete(key));
      }
      return seen;
    };
    assert.deepEqual(await kv.prefix("within:").transaction(run), await run(kv.prefix("without:")));
  });
  await fc.assert(property, { numRuns: 50 });
});

test("a buffered entry has the bytes that will be stored, whatever happens to the arrays", async () => {
  await kv.transaction(async (tx) => {
    const bytes = Uint8Array.of(1);
    tx.put("a", bytes);
    bytes.fill(2);
    (await tx.get("a"))?.bytes.fill(3);
    expect((await tx.get("a"))?.bytes).toEqual(Uint8Array.of(1));
  });
});

test("a buffered entry passes its expiry on in either form, also on an advanced clock", async () => {
  await advanceClockOf(root, 10 * DAY_MS);
  await kv.transaction(async (tx) => {
    tx.put("a", "", { ttlMs: DAY_MS });
    tx.put("b", "", { expiresAt: (await tx.get("a"))?.expiresAt });
    tx.put("c", "", { ttlMs: (await tx.get("b"))?.ttlMs });
  });
  for (const key of "abc") expect(Number((await kv.get(key))?.ttlMs) / DAY_MS).toBeCloseTo(1);
});

test("a record that is inserted and then updated expires together with its entries", async () => {
  const users = await prepared({ indexes: { city: { by: ["city"] }, all: {} } });
  await kv.transaction(async (tx) => {
    await users.insert({ id: "ann", city: "Rome" }, { tx, ttlMs: DAY_MS });
    await users.update("ann", { city: "Oslo" }, { tx });
  });
  const entries = await toArray(kv.scan({ values: true }));
  const expiries = entries.flatMap(({ expiresAt }) => expiresAt?.getTime() ?? []);
  expect([expiries.length, new Set(expiries).size]).toEqual([3, 1]);
});

test("the version of a buffered entry is refused in every condition", async () => {
  await kv.put("a", "old");
  const entry = await kv.transaction(async (tx) => {
    await tx.get("a");
    tx.put("a", "new");
    const buffered = (await tx.get("a")) as Entry;
    expect(() => tx.put("a", "", { ifVersion: buffered.version })).toThrow("has no version");
    expect(() => tx.delete("a", { ifVersion: buffered.version })).toThrow("has no version");
    return buffered;
  });
  expect(() => kv.atomic().check("a", entry)).toThrow("has no version");
  await expect(kv.put("a", "", { ifVersion: entry.version })).rejects.toThrow("has no version");
  using live = await kv.live();
  await expect(live.waitFor(entry)).rejects.toMatchObject({ code: "BAD_REQUEST" });
});

test.for<[string, (tx: Transaction) => void]>([
  ["an increment", (tx) => tx.increment("a")],
  ["keepTtl", (tx) => tx.put("a", "2", { keepTtl: true })],
  ["a conditional put", (tx) => tx.put("a", "2", { ifPresent: true })],
  ["a conditional delete", (tx) => tx.delete("a", { ifValue: "1" })],
])("a read after %s is refused, until a plain write follows", async ([, change]) => {
  await kv.transaction(async (tx) => {
    tx.put("a", "1");
    change(tx);
    await expect(tx.get("a")).rejects.toMatchObject({ code: "BAD_REQUEST" });
    tx.put("a", "3");
    expect((await tx.get("a"))?.text()).toBe("3");
  });
});
