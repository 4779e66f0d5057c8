// `tx.scan`, on every kind of store. The simulator has the races within a commit.
import fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { KvClient, ScanOptions, Transaction } from "../../../../shared/client/client.ts";
import { ATOMIC_CHECKED_KEYS_MAX, ATOMIC_RANGE_KEYS_MAX, KEY_BYTES_MAX } from "../../../../shared/limits.ts";
import { compareKeys } from "../../../../shared/model/record.ts";
import { sleep } from "../../../../shared/process/timers.ts";
import { SEED } from "../../../support/seed.ts";
import { toArray } from "../../../support/to-array.ts";
import { numbers, runsBeside, STORES, useStore } from "./stores.ts";

const SORT_KEYS = ["", "\0", "a", "a\0", "aa", "b", "c", "d", '"', "日本", "\uffff", "😀"];
const sortKey = fc.constantFrom(...SORT_KEYS);
const maybe = <Value>(value: fc.Arbitrary<Value>) => fc.option(value, { nil: undefined, freq: 2 });
const scans = fc
  .record({
    from: maybe(sortKey),
    to: maybe(sortKey),
    reverse: fc.boolean(),
    limit: maybe(fc.integer({ min: 1, max: 6 })),
    pageKeys: maybe(fc.integer({ min: 1, max: 4 })),
  })
  .filter(({ from = "", to }) => to === undefined || compareKeys(from, to) <= 0);

function expected(model: Iterable<string>, { from = "", to, reverse, limit }: ScanOptions): string[] {
  const keys = [...model].filter(
    (key) => compareKeys(key, from) >= 0 && (to === undefined || compareKeys(key, to) < 0),
  );
  return keys.sort((one, other) => (reverse ? -1 : 1) * compareKeys(one, other)).slice(0, limit);
}

async function fill(kv: KvClient, keys: readonly string[], value = "stored"): Promise<void> {
  const results = await kv.putMany(keys.map((key) => [key, value]));
  expect(results.filter(({ status }) => status === "rejected")).toEqual([]);
}

describe.each(STORES)("on %s", (kind) => {
  const fresh = useStore(kind);
  const numRuns = kind === "open" ? 200 : 30;

  test("it shows the transaction's own writes, and commits in its first run", async () => {
    const changes = fc.array(fc.tuple(sortKey, fc.boolean()), { maxLength: 8 });
    const property = fc.asyncProperty(fc.subarray(SORT_KEYS), changes, scans, async (stored, own, options) => {
      const kv = fresh();
      await fill(
        kv,
        stored.map((key) => `p~${key}`),
      );
      const model = new Map(stored.map((key) => [key, "stored"]));
      let runs = 0;
      const entries = await kv.transaction((tx) => {
        runs++;
        for (const [key, isPut] of own) {
          if (isPut) tx.put(`p~${key}`, "own");
          else tx.delete(`p~${key}`);
          if (isPut) model.set(key, "own");
          else model.delete(key);
        }
        return toArray(tx.scan({ prefix: "p~", values: true, ...options }));
      });
      const pairs = expected(model.keys(), options).map((key) => [`p~${key}`, model.get(key)]);
      expect([entries.map((entry) => [entry.key, entry.text()]), runs]).toEqual([pairs, 1]);
    });
    await fc.assert(property, { seed: SEED, numRuns });
  });

  test("an insert or delete is a conflict exactly if it changes the result", async () => {
    const property = fc.asyncProperty(fc.subarray(SORT_KEYS), sortKey, scans, async (stored, toggled, options) => {
      const kv = fresh();
      await fill(
        kv,
        stored.map((key) => `p~${key}`),
      );
      const isDelete = stored.includes(toggled);
      const after = isDelete ? stored.filter((key) => key !== toggled) : [...stored, toggled];
      const isSame = JSON.stringify(expected(stored, options)) === JSON.stringify(expected(after, options));
      const runs = await runsBeside(
        kv,
        (tx) => toArray(tx.scan({ prefix: "p~", ...options })),
        () => (isDelete ? kv.delete(`p~${toggled}`) : kv.put(`p~${toggled}`, "new")),
      );
      expect(runs).toBe(isSame ? 1 : 2);
    });
    await fc.assert(property, { seed: SEED, numRuns });
  });

  // The leader lists 16 at a time.
  test.each([0, 15, 16, 39])("of 40 ranges, an insert into number %i is a conflict", async (changed) => {
    const kv = fresh();
    const read = async (tx: Transaction): Promise<void> => {
      for (const number of numbers(40)) await toArray(tx.scan({ prefix: `p${number}~` }));
    };
    expect(await runsBeside(kv, read, () => kv.put(`p${changed}~a`, "new"))).toBe(2);
  });

  test("a new value is a conflict only if the old one was read", async () => {
    const kv = fresh();
    const write = () => kv.put("p~a", "value");
    await write();
    expect(await runsBeside(kv, (tx) => tx.scan({ prefix: "p~" }).next(), write)).toBe(1);
    expect(await runsBeside(kv, (tx) => tx.scan({ prefix: "p~", values: true }).next(), write)).toBe(2);
  });

  test("an expired key costs no run", async () => {
    const kv = fresh();
    await kv.put("p~a", "1", { ttlMs: 1 });
    await sleep(5);
    expect(await runsBeside(kv, async (tx) => expect(await toArray(tx.scan({ prefix: "p~" }))).toEqual([]))).toBe(1);
  });

  test("the client's prefix may be the partition, and a key, too", async () => {
    const kv = fresh();
    const inner = kv.prefix("p~");
    await fill(kv, ["p~", "p~a"]);
    expect(await inner.transaction((tx) => toArray(tx.scan()))).toEqual(["a"]);
    expect(await inner.transaction((tx) => toArray(tx.scan({ to: "" })))).toEqual([]);
    const work = async (tx: Transaction) => tx.add(inner.stream("log"), await toArray(tx.scan({ pageKeys: 1 })));
    expect(await runsBeside(inner, work, () => inner.put("b", "1"))).toBe(2);
  });
});

describe("its limits and errors", () => {
  const fresh = useStore("open");

  test("the longest keys and large values can end a page", async () => {
    const kv = fresh();
    // `fresh` has a prefix of eight bytes.
    const keys = ["a", "b", "é"].map(
      (letter) => `p~${letter.repeat((KEY_BYTES_MAX - 10) / Buffer.byteLength(letter))}`,
    );
    await fill(kv, keys, "v".repeat(400_000));
    for (const options of [{}, { pageKeys: 1 }, { pageKeys: 1, reverse: true }]) {
      const entries = await kv.transaction((tx) => toArray(tx.scan({ prefix: "p~", values: true, ...options })));
      expect(entries.map(({ key }) => key).sort()).toEqual(keys);
    }
  });

  test("a loop skips the keys that it has deleted, and still reaches its limit", async () => {
    const kv = fresh();
    await fill(kv, ["p~a", "p~b", "p~c"]);
    const seen: string[] = [];
    await kv.transaction(async (tx) => {
      for await (const key of tx.scan({ prefix: "p~", limit: 2 })) {
        seen.push(key);
        tx.delete("p~b");
      }
    });
    expect(seen).toEqual(["p~a", "p~c"]);
  });

  test("an error that a stale scan has caused is not thrown", async () => {
    const kv = fresh();
    const found = await kv.transaction(async (tx) => {
      const [key] = await toArray(tx.scan({ prefix: "p~" }));
      if (key !== undefined) return key;
      await kv.outside(() => kv.put("p~a", "1"));
      throw new Error("it is empty");
    });
    expect(found).toBe("p~a");
  });

  test("past a limit it writes nothing, even if the function catches the error", async () => {
    const kv = fresh();
    await fill(
      kv,
      numbers(ATOMIC_RANGE_KEYS_MAX + 1).map((number) => `p~${number}`),
    );
    const read = (limit: number, values: boolean) =>
      kv.transaction(async (tx) => {
        const options = { prefix: "p~", limit, pageKeys: 1_000, values: values as false };
        for (const _twice of [1, 2]) await toArray(tx.scan(options)).catch(() => {});
        tx.increment("commits");
      });
    await read(ATOMIC_RANGE_KEYS_MAX, false);
    await read(ATOMIC_CHECKED_KEYS_MAX - 1, true);
    await expect(read(ATOMIC_RANGE_KEYS_MAX + 1, false)).rejects.toThrow(/at most 10000 keys.*narrow the range/);
    await expect(read(ATOMIC_CHECKED_KEYS_MAX, true)).rejects.toThrow(/at most 1000 keys.*narrow the range/);
    expect((await kv.get("commits"))?.text()).toBe("2");
  });

  test.each<[object | null, string]>([
    [{ prefix: "p:" }, "tx.scan reads one partition"],
    [{}, "tx.scan reads one partition"],
    [null, "must be an object"],
    [{ prefix: "p~", limit: 0 }, "limit must be"],
    [{ prefix: "p~", limit: "5" }, "limit must be"],
    [{ prefix: "p~", reverse: "true" }, "reverse must be true or false"],
    [{ prefix: "p~", from: "b", to: "a" }, "must not come after"],
    [{ prefix: "p~", timeoutMs: 5 }, "tx.scan has no option timeoutMs"],
  ])("it refuses %j", async (options, text) => {
    await expect(fresh().transaction((tx) => tx.scan(options as object).next())).rejects.toThrow(text);
  });

  test("kv.scan with a tx points to it", async () => {
    const kv = fresh();
    await expect(kv.transaction((tx) => kv.scan({ prefix: "p~", tx } as object).next())).rejects.toThrow("tx.scan");
  });

  test("a scan that outlives its function is refused", async () => {
    const scan = await fresh().transaction((tx) => tx.scan({ prefix: "p~" }));
    await expect(scan.next()).rejects.toThrow("the transaction has ended");
  });
});
