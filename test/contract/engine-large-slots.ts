// The engine contract, part 3: slots with many keys, and queues, which delete keys at the front.
import { expect, onTestFinished, test } from "vitest";
import {
  compare,
  compareKeys,
  endOfPrefix,
  highest,
  nextKey,
  type StoredRecord,
  type Version,
  ZERO,
} from "../../shared/model/record.ts";
import type { Engine, ScanRange, WalRecord } from "../../storage-node/engine/engine.ts";
import { LONG } from "../support/long.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { allParts, type EngineContext, listAll, recount, recountParts, SLOT, value, write } from "./engine-fixtures.ts";
import { simulateParts } from "../simulation/mutants/switches.ts";

const keyOf = (n: number): string => `queue~${String(n).padStart(6, "0")}`;

/** Declares the tests. Call it inside a `describe` that provides the context. */
export function largeSlotContract(context: EngineContext): void {
  const { durably, always } = context;

  test("a slot with many keys is sorted, in whatever order they arrive", async () => {
    const count = 3_000;
    for (let start = 0; start < count; start += 500) {
      const numbers = Array.from({ length: 500 }, (_, n) => start + n);
      await durably(...numbers.map((n) => write(keyOf((n * 1_999) % count), value(n + 1))));
      const keys = numbers.map((n) => keyOf((n * 1_999) % count)).sort();
      expect(context.harness.engine.list(SLOT, undefined, 1)[0]?.key).toBe(keyOf(0));
      expect(listAll(context.harness.engine, SLOT, 200).map(({ key }) => key)).toEqual(expect.arrayContaining(keys));
    }
    const sorted = Array.from({ length: count }, (_, n) => keyOf(n));
    await always((engine) => expect(listAll(engine, SLOT, 200).map(({ key }) => key)).toEqual(sorted));
  });

  test("a scan keeps to its range, in both directions, and leaves out old tombstones", async () => {
    const keys = ["a", "list~", "list~1", "list~2", "list~3", "list~\u{10FFFF}x", "list\u007f", "z"];
    await durably(...keys.map((key, n) => write(key, value(n + 1, key === "list~2" ? null : "v"))));
    await always((engine) => {
      const range = { from: "list~", to: endOfPrefix("list~") as string };
      const kept = ["list~", "list~1", "list~3", "list~\u{10FFFF}x"];
      const all = ["list~", "list~1", "list~2", "list~3", "list~\u{10FFFF}x"];
      expect(scanAll(engine, { ...range, leavesOut: [1, 4] }, 2)).toEqual(kept);
      expect(scanAll(engine, { ...range, leavesOut: [1, 3] }, 9)).toEqual(all);
      expect(scanAll(engine, { ...range, leavesOut: [1, 4], reverse: true }, 2)).toEqual(kept.toReversed());
      expect(scanAll(engine, { from: "list~1", to: "list~3", leavesOut: ZERO, reverse: true }, 1)).toEqual([
        "list~2",
        "list~1",
      ]);
      expect(scanAll(engine, { from: "list~3", to: "list~1", leavesOut: ZERO }, 1)).toEqual([]);
    });
  });

  test("a queue's first key is found behind the purged ones, and so is one that returns among them", async () => {
    const count = 600;
    const numbers = Array.from({ length: count }, (_, n) => n);
    const first = (engine: Engine): string | undefined => engine.list(SLOT, undefined, 1)[0]?.key;
    await durably(...numbers.map((n) => write(keyOf(n), value(n + 1, n < 500 ? null : "job"))));
    await durably({ type: "purge", slot: SLOT, upTo: [1, count] });
    await always((engine) => {
      expect(engine.summary(SLOT)).toMatchObject({ keys: 100, tombstones: 0 });
      expect([first(engine), first(engine)]).toEqual([keyOf(500), keyOf(500)]);
      expect(engine.list(SLOT, keyOf(250), 2).map(({ key }) => key)).toEqual([keyOf(500), keyOf(501)]);
    });
    await durably(write(keyOf(499), value(count + 1)));
    expect(first(context.harness.engine)).toBe(keyOf(499));
    await durably(write(keyOf(0), value(count + 2, null)));
    await always((engine) => expect(first(engine)).toBe(keyOf(0)));
    await durably({ type: "role", slots: [SLOT], role: "incoming", stamp: [1, 1], wipe: true });
    await always((engine) => expect(first(engine)).toBeUndefined());
    await durably(write(keyOf(300), value(count + 3)));
    await always((engine) => expect(first(engine)).toBe(keyOf(300)));
  });

  test("random queues: lists and parts equal a simple model during purges, checkpoints and restarts", async () => {
    simulateParts(30);
    onTestFinished(() => simulateParts());
    for (const seed of LONG ? [SEED, SEED + 1] : [SEED]) await new QueueHistory(context, seed).run();
  }, 60_000);
}

/** A queue whose jobs come at the end, and sometimes anywhere. */
class QueueHistory {
  readonly #context: EngineContext;
  readonly #seed: number;
  readonly #random: () => number;
  readonly #registers = new Map<string, StoredRecord>();
  #purged: Version = [0, 0];
  #n = 0;
  #front = 0;
  #end = 0;

  constructor(context: EngineContext, seed: number) {
    this.#context = context;
    this.#seed = seed;
    this.#random = seededRandom(seed);
  }

  async run(): Promise<void> {
    const { harness, durably } = this.#context;
    await durably({ type: "role", slots: [SLOT], role: "incoming", stamp: [1, this.#seed], wipe: true });
    for (let step = 0; step < 120; step++) {
      await durably(...this.#next());
      const where = `seed ${this.#seed}, step ${step}`;
      this.#compareChanges(harness.engine, where);
      this.#compareLists(harness.engine, where);
      this.#compareScans(harness.engine, where);
      if (this.#pick(12) === 0) void harness.compact();
      if (this.#pick(20) === 0) {
        await (this.#pick(2) === 0 ? harness.crash() : harness.close());
        await harness.reopen();
      }
      if (this.#pick(8) === 0) await harness.counted();
      if (this.#pick(8) === 0) await this.#compareAll(where);
    }
    await this.#compareAll(`seed ${this.#seed}, end`);
  }

  #pick(count: number): number {
    return Math.floor(this.#random() * count);
  }

  #next(): WalRecord[] {
    const roll = this.#pick(10);
    if (roll < 4) return Array.from({ length: this.#pick(120) }, () => this.#put(this.#end++, "job"));
    if (roll < 7) {
      const count = Math.min(this.#pick(200), this.#end - this.#front);
      return Array.from({ length: count }, () => this.#put(this.#front++, null));
    }
    if (roll < 8) return [this.#put(this.#pick(this.#end + 1), this.#pick(2) === 0 ? "job" : null)];
    if (roll < 9) {
      const keys = Array.from({ length: this.#pick(100) }, (_, n) => keyOf(this.#front + n));
      for (const key of keys) this.#registers.delete(key);
      return [{ type: "remove", slot: SLOT, keys }];
    }
    const upTo: Version = [1, Math.max(0, this.#n - this.#pick(50))];
    this.#purged = highest(this.#purged, upTo);
    return [{ type: "purge", slot: SLOT, upTo }];
  }

  #put(place: number, text: string | null): WalRecord {
    const record = value(++this.#n, text);
    this.#registers.set(keyOf(place), record);
    return write(keyOf(place), record);
  }

  #isPurged({ value: text, version }: StoredRecord): boolean {
    return text === null && compare(version, this.#purged) <= 0;
  }

  /** Older registers may be listed, too. */
  #compareChanges(engine: Engine, where: string): void {
    const since: Version = [1, Math.max(0, this.#n - this.#pick(2) * this.#pick(400))];
    const changed = [...this.#registers].filter(
      ([, record]) => !this.#isPurged(record) && compare(record.version, since) >= 0,
    );
    const keys = new Set(changed.map(([key]) => key));
    const found = scanAll(engine, { from: "", leavesOut: ZERO, since }, 100).filter((key) => keys.has(key));
    expect(found, where).toEqual([...keys].sort(compareKeys));
  }

  /** A purge may not be done yet. */
  #compareLists(engine: Engine, where: string): void {
    const after = this.#pick(2) === 0 ? undefined : keyOf(this.#pick(this.#end + 1));
    const sorted = [...this.#registers].sort(([a], [b]) => compareKeys(a, b));
    const behind = sorted.filter(([key]) => after === undefined || compareKeys(key, after) > 0);
    const expected = behind.filter(([, record]) => !this.#isPurged(record)).map(([key]) => key);
    const found = engine.list(SLOT, after, 1_000_000).filter(({ record }) => !this.#isPurged(record));
    expect(
      found.map(({ key }) => key),
      where,
    ).toEqual(expected);
  }

  /** In either direction, and page by page. */
  #compareScans(engine: Engine, where: string): void {
    const [a, b] = [keyOf(this.#pick(this.#end + 1)), keyOf(this.#pick(this.#end + 1))];
    const bounds = { from: this.#pick(2) === 0 ? "queue~" : a, to: this.#pick(2) === 0 ? "queue~~" : b };
    const leavesOut = highest(this.#purged, [1, this.#n - this.#pick(100)]);
    const isIn = (key: string, { version, value: text }: StoredRecord): boolean =>
      key >= bounds.from && key < bounds.to && (text !== null || compare(version, leavesOut) > 0);
    const sorted = [...this.#registers].filter(([key, record]) => isIn(key, record)).map(([key]) => key);
    sorted.sort(compareKeys);
    const reverse = this.#pick(2) === 0;
    const found = scanAll(engine, { ...bounds, reverse, leavesOut }, 20 + this.#pick(300));
    expect(found, `${where}, reverse ${reverse}`).toEqual(reverse ? sorted.toReversed() : sorted);
  }

  async #compareAll(where: string): Promise<void> {
    await this.#context.harness.purged();
    const { engine } = this.#context.harness;
    for (const [key, record] of this.#registers) if (this.#isPurged(record)) this.#registers.delete(key);
    const entries = [...this.#registers].map(([key, record]) => ({ key, record }));
    entries.sort((a, b) => compareKeys(a.key, b.key));
    expect(engine.summary(SLOT).digest, where).toEqual(recount(entries, this.#purged).digest);
    expect(allParts(engine, SLOT, 50), where).toEqual(recountParts(entries, this.#purged));
    expect(listAll(engine, SLOT, 50), where).toEqual(entries);
  }
}

function scanAll(engine: Engine, range: ScanRange, limit: number): readonly string[] {
  const { entries, next } = engine.scan(SLOT, range, limit);
  const keys = entries.map(({ key }) => key);
  if (next === undefined) return keys;
  const rest = range.reverse === true ? { to: next } : { from: nextKey(next) };
  return [...keys, ...scanAll(engine, { ...range, ...rest }, limit)];
}
