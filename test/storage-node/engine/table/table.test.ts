// The table: its walks, the free space that it reports for its file, and how the system reads it.
import { readFileSync, statSync, truncateSync } from "node:fs";
import { totalmem } from "node:os";
import { join } from "node:path";
import { setImmediate as nextIteration } from "node:timers/promises";
import fc from "fast-check";
import { expect, test } from "vitest";
import { RecordWriter, valueSize, writeBody } from "../../../../storage-node/engine/codec.ts";
import { ENGINE_LIMITS } from "../../../../storage-node/engine/engine.ts";
import { Table, type TableChange } from "../../../../storage-node/engine/table/table.ts";
import { writeTableKey, writeTableValue, NEVER } from "../../../../storage-node/engine/table/format.ts";
import { value } from "../../../contract/engine.ts";
import { openTable, removeDirectory, temporaryDirectory } from "../../../support/engine/harness.ts";
import { LONG } from "../../../support/long.ts";

test("deleting most of the small values frees pages, and the file keeps its size", async () => {
  const directory = await temporaryDirectory();
  const table = await openTable(directory);
  const commit = async (text: string | null, keys: readonly number[]): Promise<void> => {
    await table.commit({ changes: keys.map((key) => change(key, text)) });
  };
  const keys = Array.from({ length: 2_000 }, (_, key) => key);
  await commit("v".repeat(1_000), keys);
  const before = table.sizes().free;
  await commit(
    null,
    keys.filter((key) => key % 10 > 0),
  );
  await commit(null, []); // LMDB counts pages as free one transaction later
  expect(table.sizes().free - before).toBeGreaterThan(1_500_000);
  expect(table.sizes().size).toBe(statSync(join(directory, "data.mdb")).size);
  await table.close();
  await removeDirectory(directory);
});

test("no commit fails or loses a page while small ones use up what a large one has freed", async () => {
  const text = "v".repeat(3_000); // takes one page
  const run = async (freed: number, stride: number, written: number): Promise<void> => {
    const directory = await temporaryDirectory();
    const table = await openTable(directory);
    const rewrite = async (length: number, step: number): Promise<void> => {
      const changes = Array.from({ length }, (_, index) => change(index * step, text));
      expect(await table.commit({ changes })).toBe(true);
      const { free, pageSize } = table.sizes();
      expect(table.freeRuns().reduce((sum, pages) => sum + pages)).toBe(free / pageSize);
    };
    try {
      await rewrite(freed * stride, 1);
      await rewrite(freed, stride);
      for (let used = 0; used < freed; used += written) await rewrite(written, stride);
    } finally {
      await table.close();
      await removeDirectory(directory);
    }
  };
  const sizes = [fc.integer({ min: 150, max: 300 }), fc.constantFrom(2, 3), fc.integer({ min: 3, max: 10 })] as const;
  const property = fc.asyncProperty(...sizes, run);
  await fc.assert(property, { numRuns: LONG ? 30 : 2, examples: [[292, 3, 4]], endOnFailure: true });
});

test("a walk reads values of any size in place, and a bound may be longer than any key", async () => {
  const directory = await temporaryDirectory();
  const table = await openTable(directory);
  const sizes = [0, 10, 4 * 1024 * 1024, 3];
  await table.commit({ changes: sizes.map((size, key) => change(key, "v".repeat(size))) });
  const long = "語".repeat(1_024);
  const found: [string, number][] = [];
  table.walk(
    7,
    { from: "", to: long },
    (key, { bytes, start, end }) => found.push([key, valueSize(bytes, start, end)]) > 0,
  );
  expect(found).toEqual(sizes.map((size, key) => [`key 00000${key}`, size]));
  expect([table.get(7, long), table.page(7, { from: long }, 10)]).toEqual([undefined, []]);
  await table.close();
  await removeDirectory(directory);
});

test("a page has values of any size, and no record that fails its checksum", async () => {
  const directory = await temporaryDirectory();
  const texts = [0, 10, 9_000, 9_000, 4 * 1024 * 1024, 3].map((size) => "v".repeat(size));
  const table = Table.open(directory, ENGINE_LIMITS);
  await table.commit({ changes: texts.map((text, key) => change(key, text)) });
  const valuesAfter = async (changed: TableChange): Promise<unknown[]> => {
    await table.commit({ changes: [changed] });
    table.refresh();
    return table.page(7, { from: "" }, 10).map(({ record }) => record.value);
  };
  for (const [key, text] of texts.entries()) {
    const damaged = change(key, text);
    damaged.value![8]! ^= 1;
    await expect(valuesAfter(damaged)).rejects.toThrow("fails its checksum");
    expect(await valuesAfter(change(key, text))).toEqual(texts);
  }
  await table.close();
  await removeDirectory(directory);
});

test("a table outgrows a small map many times, while a reader is in the middle of its keys", async () => {
  const directory = await temporaryDirectory();
  const table = await openTable(directory, 2 ** 18);
  const deleted = Array.from({ length: 1_000 }, (_, key) => key);
  await table.commit({ changes: deleted.map((key) => change(key, null)) });
  const reader = table.tombstones(7)[Symbol.iterator]();
  const sizes = [1, 10, 100, 1_000].map((count) => count * 4_000);
  for (const [round, size] of sizes.entries()) {
    const keys = deleted.slice(0, 8).map((key) => 1_000 + 8 * round + key);
    const committed = table.commit({ changes: keys.map((key) => change(key, "v".repeat(size))) });
    for (let isDone = false; !isDone; isDone = await Promise.race([committed.then(() => true), nextIteration(false)]))
      expect(table.page(7, { from: "" }, 100)).toHaveLength(100);
    expect(reader.next().value).toBe(`key 00000${round}`);
  }
  expect([...{ [Symbol.iterator]: () => reader }]).toHaveLength(deleted.length - sizes.length);
  const found: number[] = [];
  table.walk(7, { from: "key 001" }, (_, { bytes, start, end }) => found.push(valueSize(bytes, start, end)) > 0);
  expect(found).toEqual(sizes.flatMap((size) => Array.from({ length: 8 }, () => size)));
  await table.close();
  await removeDirectory(directory);
});

test.runIf(process.platform === "linux")(
  "a table that is larger than the memory is read without read-ahead",
  async () => {
    const directory = await temporaryDirectory();
    const isRandom = async (): Promise<boolean> => {
      const table = await openTable(directory, 2 ** 40);
      const maps = readFileSync("/proc/self/smaps", "utf8").split(/^(?=[0-9a-f]+-[0-9a-f]+ )/m);
      await table.close();
      return maps.some((map) => map.includes(`${directory}/data.mdb`) && /^VmFlags:.* rr /m.test(map));
    };
    expect(await isRandom()).toBe(false);
    truncateSync(join(directory, "data.mdb"), 2 * totalmem());
    expect(await isRandom()).toBe(true);
    await removeDirectory(directory);
  },
);

/** Stores a register. */
function change(key: number, text: string | null): TableChange {
  const body = new RecordWriter(2_048);
  writeBody(body, value(1, text));
  const writer = new RecordWriter(4_096);
  writeTableKey(writer, 7, `key ${String(key).padStart(6, "0")}`);
  const { length } = writer;
  writeTableValue(writer, 0, { body: { bytes: body.buffer, start: 0, end: body.length }, leftOut: false });
  const { buffer } = writer;
  return { key: buffer.subarray(0, length), value: buffer.subarray(length, writer.length), oldRemovableFrom: NEVER };
}
