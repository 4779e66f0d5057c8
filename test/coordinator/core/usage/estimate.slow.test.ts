// Estimates of random skewed data sets, read from a node's engine, against their true sums.
//
// Large values count as much work, so some ten thousand keys are enough to make it sample.
import fc from "fast-check";
import { expect, test } from "vitest";
import { Estimate } from "../../../../coordinator/core/usage/estimate.ts";
import { USAGE_FOLDERS_MAX } from "../../../../shared/limits.ts";
import { allSlots, PARTITIONED_SEED_MIN, slotOf } from "../../../../shared/model/hash.ts";
import { type Incarnation, utf8Bytes } from "../../../../shared/model/record.ts";
import type { Cursor } from "../../../../shared/protocol/node-messages.ts";
import type { Size } from "../../../../shared/protocol/answers/usage.ts";
import { measure } from "../../../../storage-node/core/measure.ts";
import { MemoryDisk, MemoryEngine } from "../../../support/engine/memory-engine.ts";
import { LONG } from "../../../support/long.ts";
import { seededRandom } from "../../../support/random.ts";

const [KIB, MIB] = [1024, 1024 * 1024];
const LIMIT = 20;
const BASE64 = "A".repeat(6 * MIB);

/** Keys with the same form. */
interface Group {
  readonly shape: "folder" | "partition" | "loose" | "folders";
  /** Groups with the same name share a folder. */
  readonly name: string;
  readonly keys: number;
  readonly valueBytes: number;
  /** Whether sizes follow a power law. */
  readonly hasTail?: boolean;
}

/** A key, and the name at the top level that it belongs to. */
function keyOf({ shape, name }: Group, id: string): readonly [key: string, name: string] {
  if (shape === "folder") return [`${name}:${id}`, `${name}:`];
  if (shape === "partition") return [`${name}~${id}`, `${name}~`];
  return shape === "loose" ? [`${name}${id}`, `${name}${id}`] : [`${name}${id}/x`, `${name}${id}/`];
}

class DataSet {
  readonly truth = new Map<string, Size>();
  readonly total = { keys: 0, bytes: 0 };
  /** How many keys the estimate has read. */
  read = 0;
  readonly #engine: MemoryEngine;

  constructor(groups: readonly Group[], seed = 1) {
    const disk = new MemoryDisk("i-1" as Incarnation);
    const random = seededRandom(seed);
    for (const [index, group] of groups.entries()) {
      for (let n = 0; n < group.keys; n++) {
        const [key, name] = keyOf(group, `${index}-${n}`);
        const wanted = group.hasTail === true ? group.valueBytes / (1 - random()) : group.valueBytes;
        const units = Math.ceil(Math.min(wanted, 4 * MIB) / 3);
        const value = { base64: BASE64.slice(0, 4 * units) };
        const record = { version: [1, 1], origin: [1, 1], value, operation: "", expiresAt: 0 } as const;
        disk.apply({ type: "write", slot: slotOf(key, PARTITIONED_SEED_MIN + seed), key, record });
        const bytes = utf8Bytes(key) + 3 * units;
        const known = this.truth.get(name) ?? { keys: 0, bytes: 0 };
        this.truth.set(name, { keys: known.keys + 1, bytes: known.bytes + bytes });
        this.total.keys++;
        this.total.bytes += bytes;
      }
    }
    this.#engine = new MemoryEngine(disk, { durable: () => {}, failed: () => {} });
  }

  estimate(isLate = false): Estimate {
    const estimate = new Estimate(
      allSlots().map((slot) => this.#engine.counts(slot)),
      LIMIT,
    );
    for (let round = estimate.nextRound(isLate); round; round = estimate.nextRound(isLate)) {
      let { slots } = round;
      for (let after: Cursor | undefined; slots.length > 0;) {
        const page = measure(this.#engine, { slots, skipped: round.skipped, limit: LIMIT, ...(after && { after }) });
        estimate.add(page);
        this.read += [...page.folders, ...page.largest].reduce((sum, [, keys]) => sum + keys, page.rest[0]);
        slots = slots.slice(page.finished);
        after = page.after === undefined ? undefined : { slot: slots[0] as number, key: page.after };
      }
      estimate.endRound();
    }
    return estimate;
  }

  /** Checks every figure of an estimate, and returns the estimate. */
  check(isLate = false): Estimate {
    const estimate = this.estimate(isLate);
    const { total, entries, hasSeenAll } = estimate;
    expectNear(total, this.total, total.exact, "the total");
    for (const { name, folder, ...size } of entries) {
      expect(folder, name).toBe(/[:/~]$/.test(name));
      expectNear(size, this.truth.get(name) as Size, !folder || estimate.folder(name)?.exact === true, name);
    }
    const smallestListed = entries.length < LIMIT ? 0 : (entries.at(-1)?.bytes ?? 0);
    const listedFrom = hasSeenAll ? 1.1 * smallestListed : 0.3 * this.total.bytes;
    const expected = [...this.truth].filter(([, { bytes }]) => bytes > listedFrom).map(([name]) => name);
    expect(entries.map(({ name }) => name)).toEqual(expect.arrayContaining(expected));
    return estimate;
  }
}

function expectNear(found: Size, truth: Size, isExact: boolean, what: string): void {
  for (const unit of ["keys", "bytes"] as const)
    expect(Math.abs(found[unit] - truth[unit]), `${unit} of ${what}`).toBeLessThanOrEqual(
      isExact ? 0 : 0.1 * truth[unit],
    );
}

const name = fc.constantFrom("a", "b", "ç", "日本");
const group = (shapes: readonly Group["shape"][], keys: [number, number], sizes: readonly number[]) =>
  fc.record({
    shape: fc.constantFrom(...shapes),
    name,
    keys: fc.noBias(fc.integer({ min: keys[0], max: keys[1] })),
    valueBytes: fc.constantFrom(...sizes),
    hasTail: fc.boolean(),
  });
const BULK = group(["folder", "folder", "loose", "folders"], [10_000, 30_000], [16 * KIB, 64 * KIB, 512 * KIB]);
const EXTRA = fc.oneof(
  group(["folder", "loose"], [1, 50], [1, 4 * MIB]),
  group(["folder"], [100, 5_000], [10, MIB, 4 * MIB]),
  group(["partition"], [1, 15_000], [10, 64 * KIB]),
);

test("random skewed data: every figure is within 10 %, and exact if it says so", () => {
  const property = fc.property(BULK, fc.array(EXTRA, { maxLength: 4 }), fc.nat(2 ** 30), (bulk, extras, seed) => {
    new DataSet([bulk, ...extras], seed).check();
  });
  fc.assert(property, { numRuns: LONG ? 10 : 3, endOnFailure: true });
});

const LARGE_FOLDER: Group = { shape: "folder", name: "a", keys: 30_000, valueBytes: 96 * KIB };

test("a large folder is sampled, and the small ones beside it stay exact", () => {
  const data = new DataSet([
    LARGE_FOLDER,
    { shape: "folder", name: "blog", keys: 40, valueBytes: 10 },
    { shape: "folder", name: "reports", keys: 30, valueBytes: 4 * MIB },
    { shape: "partition", name: "queue", keys: 5_000, valueBytes: 10 },
  ]);
  const estimate = data.check();
  expect(["a:", "blog:", "reports:", "queue~"].map((one) => estimate.folder(one)?.exact)).toEqual([
    false,
    true,
    true,
    true,
  ]);
  expect(data.read).toBeLessThan(0.6 * data.total.keys);
});

test("a few large values are found although another folder makes all slots uneven", () => {
  const data = new DataSet([
    { shape: "folder", name: "a", keys: 30_000, valueBytes: 32 * KIB },
    { shape: "folder", name: "a", keys: 50, valueBytes: 4 * MIB },
    { shape: "folder", name: "b", keys: 3_000, valueBytes: 4 * MIB },
  ]);
  expect(data.check().folder("a:")).toBeDefined();
});

test("of more folders than the limit, the large ones are listed", () => {
  const data = new DataSet([
    { shape: "folders", name: "user", keys: 1.5 * USAGE_FOLDERS_MAX, valueBytes: 10 },
    { shape: "folder", name: "logs", keys: 2_000, valueBytes: 100 },
  ]);
  const { hasSeenAll, entries, total } = data.check();
  expect([hasSeenAll, entries[0]?.name, total.keys]).toEqual([false, "logs:", data.total.keys]);
});

test("a sample of folders with one key each gives the right total", () => {
  const { total } = new DataSet([{ shape: "folders", name: "a", keys: 24_000, valueBytes: 1.5 * MIB }]).check();
  expect(total.exact).toBe(false);
});

test("when time runs out, the total comes from a sample, and no uncertain folder is listed", () => {
  const data = new DataSet([LARGE_FOLDER, { shape: "folder", name: "blog", keys: 40, valueBytes: 10 }]);
  const estimate = data.check(true);
  expect([estimate.total.exact, estimate.folder("blog:")]).toEqual([false, undefined]);
  expect(data.read).toBeLessThan(0.1 * data.total.keys);
});
