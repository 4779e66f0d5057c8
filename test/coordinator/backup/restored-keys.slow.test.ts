// `restore --into` writes to the engine, without a leader. The store must not show that.
import fs from "node:fs";
import path from "node:path";
import fc from "fast-check";
import { expect, test, vi } from "vitest";
import type { SavedEntry } from "../../../coordinator/backup/snapshot.ts";
import { verify } from "../../../coordinator/cli/data-directories.ts";
import { createStore } from "../../../coordinator/embedded/restored-store.ts";
import { VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import { DiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import { Table } from "../../../storage-node/engine/table/table.ts";
import { realFiles } from "../../../storage-node/engine/wal/files.ts";
import { toArray } from "../../support/to-array.ts";
import { data, opened, useDataDirectories } from "../embedded/folders.ts";

useDataDirectories();

const MIB = 1024 * 1024;
const EPOCH = 1_201;

async function restore(entries: Iterable<SavedEntry>): Promise<void> {
  async function* source(): AsyncGenerator<SavedEntry> {
    yield* entries;
  }
  await createStore(data, source(), [], EPOCH);
}

function* filler(bytes: number, valueBytes: number): Generator<SavedEntry> {
  for (let place = 0; place < bytes / valueBytes; place++) yield { key: `key${place}`, value: "v".repeat(valueBytes) };
}

function usedBytes(): number {
  const names = fs.readdirSync(data, { recursive: true, encoding: "utf8" });
  return names.reduce(
    (sum, name) => sum + (fs.statSync(path.join(data, name), { throwIfNoEntry: false })?.size ?? 0),
    0,
  );
}

function useVolume(bytes: number): void {
  vi.spyOn(realFiles, "volumeBytes").mockResolvedValue(bytes);
  vi.spyOn(realFiles, "freeBytes").mockImplementation(async () => Math.max(0, bytes - usedBytes()));
}

test("each key has its value and expiry, and a version of its own below all later ones", async () => {
  const text = fc.string({ unit: "grapheme", minLength: 1 });
  const entry = fc.record(
    {
      key: fc.oneof(
        text,
        text.map((sortKey) => `partition~${sortKey}`),
      ),
      value: fc.oneof(text, fc.constantFrom("", { base64: "AP8=" })),
      expiresAt: fc.constant(4_000_000_000_000),
    },
    { requiredKeys: ["key", "value"] },
  );
  const [drawn] = fc.sample(
    fc.uniqueArray(entry, { minLength: 2_500, maxLength: 2_500, selector: ({ key }) => key }),
    1,
  );
  const large = { key: "the largest value", value: "é".repeat(VALUE_BYTES_MAX_DEFAULT / 2) };
  const entries: SavedEntry[] = [...drawn!, large];
  await restore([...entries, { key: "expired meanwhile", value: "old", expiresAt: 1 }]);
  expect(await verify(data, () => {})).toMatchObject([{ result: "intact" }]);

  const kv = await opened();
  const found = await toArray(kv.scan({ values: true }));
  const bytesOf = ({ value }: SavedEntry): Buffer =>
    typeof value === "string" ? Buffer.from(value) : Buffer.from(value.base64, "base64");
  expect(
    new Map(found.map((one) => [one.key, [Buffer.from(one.bytes).toString("hex"), one.expiresAt?.getTime()]])),
  ).toEqual(new Map(entries.map((one) => [one.key, [bytesOf(one).toString("hex"), one.expiresAt]])));
  expect(new Set(found.map(({ version }) => version)).size).toBe(entries.length);
  expect(found.filter(({ version }) => !version.startsWith(`${EPOCH}.`))).toEqual([]);
  const { version } = await kv.put(large.key, "new", { ifVersion: (await kv.get(large.key))!.version });
  expect(Number.parseInt(version)).toBeGreaterThan(EPOCH);
  expect((await kv.get(large.key))?.text()).toBe("new");
});

test("the first start has no log to replay", async () => {
  await restore(filler(MIB, 200));
  const read = vi.spyOn(DiskEngine.prototype, "read");
  await (await opened()).get("key0");
  expect((read.mock.contexts[0] as DiskEngine).logRecords).toBeLessThan(100);
});

test.each([1_500, 100_000])(
  "values of %i bytes that fill the disk leave no store, and fewer fit",
  async (valueBytes) => {
    useVolume(16 * MIB);
    await expect(restore(filler(16 * MIB, valueBytes))).rejects.toMatchObject({ code: "DISK_FULL" });
    expect(usedBytes()).toBeLessThan(MIB);
    await expect(opened()).rejects.toThrow("has not finished");
    await restore(filler(3 * MIB, valueBytes));
    await (await opened()).put("apple", "1");
  },
);

test("an error of the disk is reported, and leaves no store", async () => {
  function* entries(): Generator<SavedEntry> {
    yield* filler(MIB, 200);
    vi.spyOn(Table.prototype, "commit").mockRejectedValue(Object.assign(new Error("bad sector"), { code: "EIO" }));
  }
  await expect(restore(entries())).rejects.toThrow("bad sector");
  await expect(opened()).rejects.toThrow("has not finished");
});
