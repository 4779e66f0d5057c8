// The engine contract, part 4: walks and counts of key ranges. The engines cache counts by part.
import fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { PART_KEYS } from "../../shared/limits.ts";
import { EMPTY_DIGEST, entryDigest, toggle } from "../../shared/model/hash.ts";
import { compareKeys, nextKey, type StoredRecord, valueBytes, type Version } from "../../shared/model/record.ts";
import type { CountedPart, CountRange, Engine, Visit, WalkRange, WalRecord } from "../../storage-node/engine/engine.ts";
import { LONG } from "../support/long.ts";
import { type EngineContext, SLOT, value, write } from "./engine-fixtures.ts";
import { simulateParts } from "../simulation/mutants/switches.ts";

const KEYS = 300;
const WHOLE = { from: "list~", to: "list\u007f" };

/** The endings sort differently in UTF-8 and in UTF-16. */
const keyOf = (n: number): string => `list~${String(n >> 2).padStart(6, "0")}${["", "\0", "\uffff", "😀"][n % 4]}`;

const place = fc.nat(KEYS);
const places = fc
  .tuple(place, fc.constantFrom(1, 2, 40, KEYS))
  .map(([first, length]) => Array.from({ length }, (_, n) => (first + n) % KEYS));
const time = fc.integer({ min: 1, max: 10 });
const expiresAt = fc.oneof(fc.constant(0), time);
const change = fc.oneof(
  { weight: 8, arbitrary: fc.record({ type: fc.constant("put"), places, expiresAt }) },
  { weight: 5, arbitrary: fc.record({ type: fc.constantFrom("delete", "remove"), places }) },
  { weight: 4, arbitrary: fc.record({ type: fc.constantFrom("purge", "checkpoint", "nothing") }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constantFrom("drop", "crash") }) },
);
const range = fc.oneof(
  fc.constant(WHOLE),
  fc.record({ from: place.map(keyOf), to: place.map(keyOf) }, { noNullPrototype: true }),
);
const steps = fc.array(
  fc.record({ change, range, time, limit: fc.constantFrom(1, 256), withoutDigests: fc.boolean() }),
  { size: "medium" },
);

/** Declares the tests. Call it inside a `describe` that provides the context. */
export function countContract(context: EngineContext): void {
  const { durably } = context;

  test("random histories: a walk and the parts of a count equal a simple model, whatever is cached", async () => {
    simulateParts(8);
    onTestFinished(() => simulateParts());
    const { harness } = context;
    const model = new Map<string, StoredRecord>();
    let n = 0;
    const drop = async (): Promise<void> => {
      model.clear();
      await durably({ type: "role", slots: [SLOT], role: "none", stamp: [1, ++n], wipe: true });
    };
    const put = (key: string, fields: Partial<StoredRecord>): WalRecord => {
      const record = { ...value(++n), ...fields };
      model.set(key, record);
      return write(key, record);
    };
    const property = fc.asyncProperty(steps, async (drawn) => {
      await drop();
      for (const { change, range, time, limit, withoutDigests } of drawn) {
        const keys = "places" in change ? change.places.map(keyOf) : [];
        if (change.type === "put") await durably(...keys.map((key) => put(key, { expiresAt: change.expiresAt })));
        if (change.type === "delete") await durably(...keys.map((key) => put(key, { value: null })));
        if (change.type === "remove") {
          for (const key of keys) model.delete(key);
          await durably({ type: "remove", slot: SLOT, keys });
        }
        if (change.type === "purge") await durably({ type: "purge", slot: SLOT, upTo: [1, n] });
        if (change.type === "checkpoint") void harness.compact();
        if (change.type === "drop") await drop();
        if (change.type === "crash") await harness.crash().then(() => harness.reopen());
        const parts = pagesOf(harness.engine, { ...range, time, withoutDigests }, limit).flat();
        const expected = recounted(model, { ...range, time }, parts);
        expect(parts).toMatchObject(withoutDigests ? expected.map(({ count }) => ({ count })) : expected);
        expect(walked(harness.engine, range, limit)).toEqual(valuesIn(model, range));
      }
    });
    await fc.assert(property, { numRuns: LONG ? 30 : 12 });
  }, 300_000);

  test("a count reads a bounded number of registers per call, and none that it has cached", async () => {
    const keys = Array.from({ length: 10_000 }, (_, n) => keyOf(n));
    await durably(...keys.map((key, n) => write(key, value(n + 1))));
    const range = { ...WHOLE, time: 1 };
    const first = pagesOf(context.harness.engine, range, 256);
    const sizes = first.map((page) => page.reduce((sum, { count }) => sum + count, 0));
    expect(sizes.reduce((sum, size) => sum + size)).toBe(keys.length);
    expect(Math.max(...sizes)).toBeLessThan(3 * PART_KEYS);
    expect(pagesOf(context.harness.engine, range, 256)).toEqual([first.flat()]);
  });

  test("a few writes correct the cached parts, so the next count reads none of them", async () => {
    const keys = Array.from({ length: 5_000 }, (_, n) => keyOf(n));
    await durably(...keys.map((key, n) => write(key, value(n + 1))));
    await context.harness.compact();
    const range = { ...WHOLE, time: 1 };
    pagesOf(context.harness.engine, range, 256);
    await durably(...keys.filter((_, n) => n % 100 === 0).map((key, n) => write(key, value(6_000 + n, null))));
    const pages = pagesOf(context.harness.engine, range, 256);
    expect(pages.map((page) => page.reduce((sum, { count }) => sum + count, 0))).toEqual([4_950]);
  });

  test("a count passes thousands of purged keys in several calls", async () => {
    const keys = Array.from({ length: 7_000 }, (_, n) => keyOf(n));
    await durably(...keys.map((key, n) => write(key, value(n + 1, n % 3_000 === 0 ? "kept" : null))));
    await durably({ type: "purge", slot: SLOT, upTo: [1, keys.length] });
    for (let look = 0; look < 3; look++) {
      const parts = pagesOf(context.harness.engine, { ...WHOLE, time: 1 }, 256).flat();
      expect(parts.reduce((sum, { count }) => sum + count, 0)).toBe(3);
      await context.harness.purged();
    }
  });
}

function pagesOf(engine: Engine, range: CountRange, limit: number): (readonly CountedPart[])[] {
  const page = engine.countRange(SLOT, range, limit);
  const last = page.at(-1)?.last;
  expect(page.length).toBeLessThanOrEqual(limit);
  return last === undefined ? [page] : [page, ...pagesOf(engine, { ...range, from: nextKey(last) }, limit)];
}

type WalkedRow = readonly [key: string, version: Version, expiresAt: number, valueBytes: number];

/** The values of a range, from walks that stop after `limit` registers. */
function walked(engine: Engine, { from, to }: WalkRange, limit: number): WalkedRow[] {
  const rows: WalkedRow[] = [];
  let visited = 0;
  const visit: Visit = (key, { version, tombstone, expiresAt, valueBytes }) => {
    if (!tombstone) rows.push([key, version, expiresAt, valueBytes]);
    return ++visited % limit !== 0;
  };
  let last = engine.walk(SLOT, { from, to }, visit);
  while (last !== undefined) last = engine.walk(SLOT, { from: nextKey(last), to }, visit);
  return rows;
}

function valuesIn(model: Map<string, StoredRecord>, { from, to }: Omit<CountRange, "time">): WalkedRow[] {
  return [...model]
    .filter(([key]) => compareKeys(key, from) >= 0 && compareKeys(key, to) < 0)
    .sort(([a], [b]) => compareKeys(a, b))
    .flatMap(([key, { version, expiresAt, value }]) =>
      value === null ? [] : [[key, version, expiresAt, valueBytes(value)] as const],
    );
}

/** What the model has in the same parts. */
function recounted(model: Map<string, StoredRecord>, range: CountRange, parts: CountedPart[]): CountedPart[] {
  const left = [...model]
    .filter(([key]) => compareKeys(key, range.from) >= 0 && compareKeys(key, range.to) < 0)
    .filter(([, record]) => record.value !== null && (record.expiresAt === 0 || record.expiresAt > range.time))
    .sort(([a], [b]) => compareKeys(a, b));
  return parts.map(({ last }) => {
    const own = left.splice(0, left.filter(([key]) => last === undefined || compareKeys(key, last) <= 0).length);
    const digest = own.reduce((sum, [key, { version }]) => toggle(sum, entryDigest(key, version)), EMPTY_DIGEST);
    return { count: own.length, digest, last };
  });
}
