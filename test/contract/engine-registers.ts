// The engine contract, part 1: log positions, durability, and reading, listing and counting keys.
import { expect, test } from "vitest";
import { EMPTY_DIGEST } from "../../shared/model/hash.ts";
import { SLOTS } from "../../shared/limits.ts";
import { type StoredRecord, type WireValue, ZERO } from "../../shared/model/record.ts";
import type { Engine } from "../../storage-node/engine/engine.ts";
import { type EngineContext, listAll, recount, SLOT, value, write } from "./engine-fixtures.ts";

/** Declares the tests. Call it inside a `describe` that provides the context. */
export function registerContract(context: EngineContext): void {
  const { durably, always } = context;

  test("an empty engine holds nothing", () => {
    const { engine } = context.harness;
    expect(engine.read(SLOT, "apple")).toBeUndefined();
    expect(engine.list(SLOT, undefined, 10)).toEqual([]);
    expect(engine.summary(SLOT)).toEqual({ digest: EMPTY_DIGEST, keys: 0, tombstones: 0, bytes: 0 });
    expect(engine.mayHold(SLOT)).toBe(false);
    expect(engine.position).toBe(0);
    expect(engine.tailCut).toBe(false);
    expect(engine.admission).toBe("puts");
    expect(engine.accepts(1000)).toBe(true);
    expect(engine.recovered).toMatchObject({ fence: 0, voter: undefined });
    expect(engine.recovered.slots).toHaveLength(SLOTS);
  });

  test("N5: a record is visible only after its position was reported durable", async () => {
    const position = context.harness.engine.append([write("apple", value(1))]);
    expect(position).toBe(1);
    expect(context.harness.durable).toBe(0);
    expect(context.harness.engine.read(SLOT, "apple")).toBeUndefined();
    expect(context.harness.engine.summary(SLOT).keys).toBe(0);
    await context.harness.settled(position);
    expect(context.harness.engine.read(SLOT, "apple")).toEqual(value(1));
    expect(context.harness.engine.position).toBe(1);
  });

  test("positions grow by one per record, and reports never go back", async () => {
    for (let n = 1; n <= 50; n++) {
      const position = context.harness.engine.append([write(`a${n}`, value(n)), write(`b${n}`, value(n))]);
      expect(position).toBe(2 * n);
      if (n % 10 === 0) await context.harness.settled(position);
    }
    await context.harness.settled(100);
    expect([...context.harness.reports]).toEqual([...context.harness.reports].sort((a, b) => a - b));
    expect(new Set(context.harness.reports).size).toBe(context.harness.reports.length);
    expect(context.harness.reports.at(-1)).toBe(100);
  });

  test("positions continue after a restart", async () => {
    await durably(write("apple", value(1)), write("pear", value(2)));
    await context.harness.close();
    await context.harness.reopen();
    expect(context.harness.engine.position).toBe(2);
    expect(context.harness.engine.append([write("fig", value(3))])).toBe(3);
    await context.harness.settled(3);
    await context.harness.compact();
    await context.harness.crash();
    await context.harness.reopen();
    expect(context.harness.engine.position).toBe(3);
  });

  test("durable records survive close and crash, in the order in which they were appended", async () => {
    for (let n = 1; n <= 20; n++)
      context.harness.engine.append([write("apple", value(n)), write(`key ${n}`, value(n))]);
    await context.harness.settled(40);
    await always((engine) => {
      expect(engine.read(SLOT, "apple")).toEqual(value(20));
      for (let n = 1; n <= 20; n++) expect(engine.read(SLOT, `key ${n}`)).toEqual(value(n));
    });
  });

  test("a crash keeps a prefix of the appended records that includes all durable ones", async () => {
    await durably(write("apple", value(1)));
    for (let n = 2; n <= 10; n++)
      context.harness.engine.append([write("apple", value(n)), write(`key ${n}`, value(n))]);
    await context.harness.crash();
    await context.harness.reopen();
    const kept = context.harness.engine.read(SLOT, "apple")?.version[1] ?? 0;
    expect(kept).toBeGreaterThanOrEqual(1);
    for (let n = 2; n < kept; n++) expect(context.harness.engine.read(SLOT, `key ${n}`)).toEqual(value(n));
    for (let n = kept + 1; n <= 10; n++) expect(context.harness.engine.read(SLOT, `key ${n}`)).toBeUndefined();
  });

  test("close makes all appended records durable", async () => {
    context.harness.engine.append([write("apple", value(1))]);
    await context.harness.close();
    await context.harness.reopen();
    expect(context.harness.engine.read(SLOT, "apple")).toEqual(value(1));
  });

  test("text values are read back as text, and binary values as Base64", async () => {
    const forms: Record<string, WireValue | null> = {
      empty: "",
      text: "plain text",
      wide: "grüße 🍎 \u0000 \uFFFD",
      bytes: { base64: "AAECAwT/" },
      "no bytes": { base64: "" },
      padded: { base64: "AA==" },
      long: "x".repeat(100_000),
      "long bytes": { base64: Buffer.alloc(50_000, 0xfe).toString("base64") },
      tombstone: null,
    };
    let n = 0;
    for (const [key, form] of Object.entries(forms))
      context.harness.engine.append([write(key, value(++n, form, `op-${key}`))]);
    await context.harness.settled(n);
    await always((engine) => {
      let m = 0;
      for (const [key, form] of Object.entries(forms))
        expect(engine.read(SLOT, key)).toEqual(value(++m, form, `op-${key}`));
    });
  });

  test("versions, origins and operation ids keep their full range", async () => {
    const record: StoredRecord = {
      version: [2 ** 32 - 1, 2 ** 48 - 1],
      origin: [2 ** 31, 2 ** 33 + 1],
      value: "v",
      operation: "ü".repeat(64),
      expiresAt: 0,
    };
    await durably(write("k".repeat(1024), record, SLOTS - 1));
    await always((engine) => expect(engine.read(SLOTS - 1, "k".repeat(1024))).toEqual(record));
  });

  test("the same key in two slots has two values", async () => {
    await durably(write("apple", value(1), 1), write("apple", value(2), 2));
    await always((engine) => {
      expect(engine.read(1, "apple")).toEqual(value(1));
      expect(engine.read(2, "apple")).toEqual(value(2));
      expect(engine.read(3, "apple")).toBeUndefined();
    });
  });

  test("list sorts keys by their UTF-8 bytes, so surrogate pairs come after U+FFFD", async () => {
    const keys = [
      "a",
      "b",
      "aa",
      "z",
      "ä",
      "\uE000",
      "\uFFFD",
      "🍎",
      "🍎b",
      "𐀀",
      "~",
      "a\u0000",
      "\u0001",
      "é",
      "e\u0301",
    ];
    let n = 0;
    for (const key of keys) context.harness.engine.append([write(key, value(++n))]);
    await context.harness.settled(keys.length);
    const bytes = [...keys].sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
    await always((engine) => {
      for (const page of [1, 2, 3, 100]) expect(listAll(engine, SLOT, page).map(({ key }) => key)).toEqual(bytes);
    });
  });

  test("list starts after a key, which need not exist, and stops at the limit", async () => {
    for (let n = 0; n < 600; n++)
      context.harness.engine.append([write(`key ${String(n).padStart(4, "0")}`, value(n + 1))]);
    context.harness.engine.append([write("other slot", value(1), SLOT + 1), write("other slot", value(1), SLOT - 1)]);
    await context.harness.settled(602);
    await always((engine) => {
      expect(engine.list(SLOT, "key 0005", 3).map(({ key }) => key)).toEqual(["key 0006", "key 0007", "key 0008"]);
      expect(engine.list(SLOT, "key 0005x", 1).map(({ key }) => key)).toEqual(["key 0006"]);
      expect(engine.list(SLOT, "key 0599", 3)).toEqual([]);
      expect(engine.list(SLOT, undefined, 0)).toEqual([]);
      expect(engine.list(SLOT, undefined, 1000)).toHaveLength(600);
      expect(listAll(engine, SLOT, 7)).toHaveLength(600);
    });
  });

  test("tombstones are listed, counted separately, and part of the digest", async () => {
    await durably(write("apple", value(1)), write("pear", value(2)), write("apple", value(3, null)));
    await always((engine) => {
      expect(engine.read(SLOT, "apple")).toEqual(value(3, null));
      expect(engine.version(SLOT, "apple")).toEqual(value(3, null).version);
      expect(engine.list(SLOT, undefined, 10).map(({ key }) => key)).toEqual(["apple", "pear"]);
      expect(engine.summary(SLOT)).toMatchObject({ keys: 1, tombstones: 1 });
      expect(engine.summary(SLOT)).toEqual(recount(listAll(engine, SLOT, 10), ZERO));
    });
  });

  test("expired values are listed until they are overwritten", async () => {
    const expiring = (n: number, expiresAt: number): StoredRecord => ({ ...value(n), expiresAt });
    const expired = (engine: Engine, time: number, limit = 10): string[] =>
      engine
        .expired(SLOT, time, limit)
        .map(({ key }) => key)
        .sort();
    await durably(write("a", expiring(1, 100)), write("b", expiring(2, 200)), write("c", value(3)));
    await always((engine) => {
      expect(expired(engine, 99)).toEqual([]);
      expect(expired(engine, 100)).toEqual(["a"]);
      expect(expired(engine, 500)).toEqual(["a", "b"]);
      expect(engine.expired(SLOT + 1, 500, 10)).toEqual([]);
    });
    await context.harness.compact();
    await durably(write("a", expiring(4, 900)), write("b", value(5, null)), write("d", expiring(6, 50)));
    await always((engine) => {
      expect(expired(engine, 500)).toEqual(["d"]);
      expect(expired(engine, 900)).toEqual(["a", "d"]);
      expect(expired(engine, 900, 1)).toHaveLength(1);
    });
  });

  test("N9: purge also deletes tombstones that a checkpoint moved to the table, but no newer ones", async () => {
    for (let n = 1; n <= 600; n++)
      context.harness.engine.append([write(`key ${n}`, value(n, n % 2 === 0 ? null : "v"))]);
    await context.harness.settled(600);
    await context.harness.compact();
    await durably(write("key 2", value(601)), write("key 5", value(602, null)), write("key 4", value(603, null)));
    await durably({ type: "purge", slot: SLOT, upTo: value(602).version });
    await always((engine) => {
      expect(engine.summary(SLOT)).toMatchObject({ keys: 300, tombstones: 1 });
      const tombstones = listAll(engine, SLOT, 100).filter(({ record }) => record.value === null);
      expect(tombstones.map(({ key }) => key)).toEqual(["key 4"]);
    });
  });

  test("M3: remove deletes only the given keys, and keys that do not exist are no error", async () => {
    await durably(write("apple", value(1)), write("pear", value(2)), write("fig", value(3)));
    await context.harness.compact();
    await durably({ type: "remove", slot: SLOT, keys: ["apple", "fig", "never"] });
    await always((engine) => {
      expect(engine.read(SLOT, "apple")).toBeUndefined();
      expect(engine.version(SLOT, "apple")).toBeUndefined();
      expect(engine.list(SLOT, undefined, 10).map(({ key }) => key)).toEqual(["pear"]);
      expect(engine.summary(SLOT)).toEqual(recount(listAll(engine, SLOT, 10), ZERO));
    });
    await durably(write("apple", value(9)));
    await always((engine) => expect(engine.read(SLOT, "apple")).toEqual(value(9)));
  });
}
