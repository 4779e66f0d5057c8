// Compares a memtable with a simple model after random steps.
import assert from "node:assert/strict";
import fc from "fast-check";
import { expect, test } from "vitest";
import { compareKeys, type StoredRecord } from "../../../../shared/model/record.ts";
import { Memtable, type Handle } from "../../../../storage-node/engine/memtable/memtable.ts";
import { type Entry, NONE } from "../../../../storage-node/engine/memtable/register-row.ts";
import { type Body, RecordWriter, writeBody } from "../../../../storage-node/engine/codec.ts";
import type { Digest } from "../../../../shared/model/hash.ts";
import { NEVER, type TableRegister } from "../../../../storage-node/engine/table/format.ts";

const SLOTS_USED = [0, 1, 4095] as const;
const DIGESTS: readonly (Digest | undefined)[] = [[2 ** 32 - 1, 2], [0, 2 ** 31], undefined];
const IN_TABLE: readonly (TableRegister | null)[] = [
  { live: true, bytes: 2 ** 32 - 1, digest: [2 ** 32 - 1, 2], removableFrom: 2 ** 48 - 1 },
  { live: true, bytes: 0, digest: [0, 2 ** 31], removableFrom: NEVER },
  { live: false, bytes: 0, digest: undefined, removableFrom: 0 },
  null,
];

interface Known {
  readonly record: StoredRecord | undefined;
  /** What its slot's digest includes. */
  readonly digest: Digest | null | undefined;
  /** Whether it has changed since the digest was updated. */
  readonly waits: boolean;
  readonly inTable: TableRegister | null | undefined;
}

class Model {
  readonly slots = new Map<number, Map<string, Known>>(SLOTS_USED.map((slot) => [slot, new Map()]));
  readonly wiped = new Set<number>();
  /** The latest handle of each register, by slot and key. */
  readonly places = new Map<string, Handle>();

  of(slot: number): Map<string, Known> {
    return this.slots.get(slot) as Map<string, Known>;
  }
}

type Step = (memtable: Memtable, model: Model) => void;

const slot = fc.constantFrom(...SLOTS_USED);
/** Some keys occur in several slots, and some begin with the same letters. */
const key = fc.oneof(fc.constantFrom("a", "b", "ab", "ba", "äöü", "k".repeat(1_024)), fc.string({ minLength: 1 }));
const record: fc.Arbitrary<StoredRecord> = fc
  .record({
    version: fc.tuple(
      fc.nat({ max: 2 ** 31 - 1 }),
      fc.maxSafeNat().map((n) => n % 2 ** 48),
    ),
    value: fc.oneof(fc.constant(null), fc.string({ maxLength: 40 }), fc.constantFrom("long".repeat(5_000))),
    operation: fc.string({ maxLength: 8 }),
    expiresAt: fc.constantFrom(0, 1_700_000_000_000),
  })
  .map((fields) => ({ ...fields, origin: fields.version }));

const BASE = 1_000;
/**
 * The handle that the caller passes: its latest one, which may be outdated, none, or one of an
 * earlier memtable.
 */
const place = fc.oneof(fc.constant("found" as const), fc.integer({ min: NONE, max: BASE - 1 }));

const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.tuple(slot, key, record, place).map(([at, name, stored, where]): Step => (memtable, model) => {
      const found = model.places.get(`${at} ${name}`) ?? NONE;
      memtable.put(memtable.findOrAdd(at, name, where === "found" ? found : where), bodyOf(stored));
      model.places.set(`${at} ${name}`, memtable.handleOf(memtable.find(at, name)));
      const { digest, inTable } = model.of(at).get(name) ?? {};
      model.of(at).set(name, { record: stored, digest, inTable, waits: true });
    }),
  },
  {
    weight: 2,
    arbitrary: fc.tuple(slot, key).map(([at, name]): Step => (memtable, model) => {
      memtable.remove(memtable.findOrAdd(at, name));
      const { digest, inTable } = model.of(at).get(name) ?? {};
      model.of(at).set(name, { record: undefined, digest, inTable, waits: true });
    }),
  },
  {
    weight: 1,
    arbitrary: slot.map((at): Step => (memtable, model) => {
      memtable.wipe(at);
      model.of(at).clear();
      model.wiped.add(at);
    }),
  },
  {
    weight: 2,
    arbitrary: fc.tuple(slot, fc.constantFrom(...DIGESTS)).map(([at, digest]): Step => (memtable, model) => {
      for (const entry of memtable.undigested(at)) memtable.markDigested(entry, digest);
      for (const [name, known] of model.of(at)) {
        if (known.waits) model.of(at).set(name, { ...known, digest: digest ?? null, waits: false });
      }
    }),
  },
  {
    weight: 2,
    arbitrary: fc.constantFrom(...IN_TABLE).map((inTable): Step => (memtable, model) => {
      const entry = memtable.nextUncounted();
      if (entry === NONE) return;
      const registers = model.of(memtable.slotOf(entry));
      const known = registers.get(memtable.key(entry)) as Known;
      expect(known.inTable, "each register is counted once").toBeUndefined();
      memtable.cacheTableState(entry, inTable);
      memtable.markCounted(entry);
      registers.set(memtable.key(entry), { ...known, inTable });
    }),
  },
);

function bodyOf(stored: StoredRecord): Body {
  const writer = new RecordWriter(64);
  writer.reserve(1_024 + 3 * JSON.stringify(stored).length);
  writeBody(writer, stored);
  return { bytes: writer.buffer, start: 0, end: writer.length };
}

function expectSame(memtable: Memtable, model: Model): void {
  for (const [at, registers] of model.slots) {
    const names = [...registers.keys()].sort(compareKeys);
    expect(memtable.order.of(at).map((entry) => memtable.key(entry))).toEqual(names);
    expect(memtable.order.page(at, { from: "b" }, 2).map((entry) => memtable.key(entry))).toEqual(
      names.filter((name) => compareKeys(name, "b") >= 0).slice(0, 2),
    );
    expect(memtable.wiped(at)).toBe(model.wiped.has(at));
    expect(memtable.hasChanges(at)).toBe(registers.size > 0 || model.wiped.has(at));
    const waiting = [...registers].filter(([, { waits }]) => waits).map(([name]) => name);
    expect(new Set(memtable.undigested(at).map((entry) => memtable.key(entry)))).toEqual(new Set(waiting));
    for (const [name, known] of registers) expectKnown(memtable, memtable.find(at, name), known);
    const located = memtable.locate([...names, "never written"].map((name) => ({ slot: at, key: name })));
    expect(located.map((found) => memtable.entryAt(found))).toEqual([
      ...names.map((name) => memtable.find(at, name)),
      NONE,
    ]);
    expect(memtable.find(at, "never written, and longer than others")).toBe(NONE);
  }
}

function expectKnown(memtable: Memtable, entry: Entry, known: Known): void {
  expect(entry).not.toBe(NONE);
  expect(memtable.isRemoved(entry)).toBe(known.record === undefined);
  expect(memtable.record(entry)).toEqual(known.record);
  expect(memtable.version(entry)).toEqual(known.record?.version);
  expect(memtable.digest(entry)).toEqual(known.digest);
  expect(memtable.inTable(entry)).toEqual(known.inTable);
}

test("after random steps a memtable has the same registers as the model", () => {
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const memtable = new Memtable(BASE);
      const model = new Model();
      for (const next of steps) next(memtable, model);
      expectSame(memtable, model);
    }),
    { numRuns: 300 },
  );
});

test("a growing memtable finds every key, and overwriting them needs no more memory", () => {
  const memtable = new Memtable();
  const body = bodyOf({ version: [1, 1], origin: [1, 1], value: "v".repeat(100), operation: "", expiresAt: 0 });
  const count = 20_000;
  for (let n = 0; n < count; n++) memtable.put(memtable.findOrAdd(n % 4_096, `key:${n}`), body);
  const { bytes } = memtable;
  for (let n = 0; n < count; n++) assert.equal(memtable.key(memtable.find(n % 4_096, `key:${n}`)), `key:${n}`);
  for (let n = 0; n < count; n++) assert.equal(memtable.find((n + 1) % 4_096, `key:${n}`), NONE);
  expect(bytes).toBeGreaterThan(count * 230);
  for (let n = 0; n < count; n++) memtable.put(memtable.findOrAdd(n % 4_096, `key:${n}`), body);
  expect(memtable.bytes).toBe(bytes);
});
