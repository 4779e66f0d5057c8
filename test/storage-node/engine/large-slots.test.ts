// How many registers the engine visits when a slot has many keys. The contract (test/contract)
// covers the results.
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { nextKey, type StoredRecord, type Version, ZERO } from "../../../shared/model/record.ts";
import { RecordWriter, writeBody } from "../../../storage-node/engine/codec.ts";
import { ExpiryQueue } from "../../../storage-node/engine/memtable/expiry-queue.ts";
import { Memtable } from "../../../storage-node/engine/memtable/memtable.ts";
import { RegisterStore } from "../../../storage-node/engine/register-store.ts";
import { insertSorted } from "../../../storage-node/engine/sorted.ts";
import { Table, type TableChange } from "../../../storage-node/engine/table/table.ts";
import { NEVER, writeTableKey, writeTableValue } from "../../../storage-node/engine/table/format.ts";
import { SLOT, value } from "../../contract/engine-fixtures.ts";
import { removeDirectory, temporaryDirectory } from "../../support/engine/harness.ts";

const KEYS = 5_000;

let directory: string;
let table: Table;
let registers: RegisterStore;
let purged: Version;

beforeEach(async () => {
  directory = await temporaryDirectory();
  table = Table.open(directory, { mapBytes: 2 ** 30, stuckMs: 10_000 });
  purged = ZERO;
  registers = new RegisterStore(table, { summaries: table.summaries(), purged: () => purged, newestInTable: ZERO });
});

afterEach(async () => {
  vi.restoreAllMocks();
  await table.close();
  await removeDirectory(directory);
});

const keyOf = (n: number): string => `key ${String(n).padStart(6, "0")}`;

function put(n: number, record: StoredRecord): void {
  const writer = new RecordWriter(256);
  writeBody(writer, record);
  registers.write(SLOT, keyOf(n), { bytes: writer.buffer, start: 0, end: writer.length });
}

function purge(): void {
  purged = [1, KEYS];
  registers.purge(SLOT, purged);
}

test("a purge runs in steps of a few keys, and the summary never waits for them", () => {
  for (let n = 0; n < KEYS; n++) put(n, value(n + 1, null));
  registers.count(() => false);
  purge();
  expect(registers.uncounted).toBe(KEYS);
  let steps = 0;
  while (steps < 10 && !registers.count(() => true)) steps++;
  expect(steps).toBe(10);
  expect(registers.counts(SLOT).tombstones).toBeGreaterThan(KEYS - 20 * 16);
  expect(registers.summary(SLOT)).toMatchObject({ digest: [0, 0], tombstones: 0 });
  expect(registers.uncounted).toBe(0);
});

test("a checkpoint begins with whole purges, because the log before it is never replayed", () => {
  for (let n = 0; n < KEYS; n++) put(n, value(n + 1, null));
  purge();
  registers.rotate();
  expect(registers.list(SLOT, undefined, 10)).toEqual([]);
  expect(registers.uncounted).toBe(KEYS);
});

test("an old tombstone that arrives during a purge is kept, as if the purge were done", () => {
  for (let n = 0; n < KEYS; n++) put(n, value(n + 1, null));
  purge();
  expect(registers.count(() => true)).toBe(false);
  put(KEYS, value(1, null));
  expect(registers.count(() => false)).toBe(true);
  expect(registers.list(SLOT, undefined, 10)).toMatchObject([{ key: keyOf(KEYS), tombstone: true }]);
});

test("after a purge, the first page visits few keys, and so does the next one", () => {
  for (let n = 0; n < KEYS; n++) put(n, value(n + 1, n < KEYS - 10 ? null : "job"));
  purge();
  registers.count(() => false);
  const reads = vi.spyOn(table, "page");
  expect(registers.list(SLOT, undefined, 1)).toMatchObject([{ key: keyOf(KEYS - 10) }]);
  expect(reads.mock.calls.length).toBeLessThan(20);
  reads.mockClear();
  expect(registers.list(SLOT, undefined, 1)).toMatchObject([{ key: keyOf(KEYS - 10) }]);
  expect(reads).toHaveBeenCalledOnce();
});

test("after an import, most of the work for the digest is done", () => {
  for (let n = 0; n < KEYS; n++) put(n, value(n + 1));
  registers.count(() => false);
  const left = vi.spyOn(Memtable.prototype, "undigested");
  registers.summary(SLOT);
  const [found] = left.mock.results;
  expect((found?.value as readonly unknown[] | undefined)?.length).toBeLessThanOrEqual(1_024);
});

test("expired keys that were deleted since the last checkpoint are passed only once", async () => {
  for (let n = 0; n < KEYS; n++) put(n, { ...value(n + 1), expiresAt: 1_000 + n });
  await table.commit({ changes: tableChanges(registers.rotate()) });
  registers.dropImmutable();
  const reads = vi.spyOn(Memtable.prototype, "find");
  for (let n = 0; n < KEYS; n += 500) {
    const keys = registers.expired(SLOT, 10_000, 500).map(({ key }) => key);
    expect(keys).toEqual(Array.from({ length: 500 }, (_, index) => keyOf(n + index)));
    for (let index = 0; index < 500; index++) put(n + index, value(KEYS + n + index + 1, null));
  }
  expect(registers.expired(SLOT, 10_000, 500)).toEqual([]);
  expect(reads.mock.calls.length).toBeLessThan(4 * KEYS);
});

/** What a checkpoint writes. */
function tableChanges(memtable: Memtable): TableChange[] {
  return memtable.order.of(SLOT).map((entry) => {
    const writer = new RecordWriter(256);
    writeTableKey(writer, SLOT, memtable.key(entry));
    const { length } = writer;
    writeTableValue(writer, 0, { body: memtable.body(entry), leftOut: false });
    const { buffer } = writer;
    return { key: buffer.subarray(0, length), value: buffer.subarray(length, writer.length), oldRemovableFrom: NEVER };
  });
}

test("a scan visits few deleted keys at a time, and the next one at none, in both directions", () => {
  for (let n = 0; n < KEYS; n++) put(n, value(n + 1, n > 0 && n < KEYS - 10 ? null : "job"));
  const reads = vi.spyOn(table, "page");
  for (const reverse of [false, true]) {
    const range = reverse ? { from: "", to: keyOf(KEYS - 10), reverse } : { from: keyOf(1), to: "x" };
    let [found, pages] = [registers.scan(SLOT, { ...range, leavesOut: [1, KEYS] }, 1), 1];
    for (; found.entries.length === 0; pages++) {
      const next = found.next as string;
      const rest = reverse ? { to: next } : { from: nextKey(next) };
      found = registers.scan(SLOT, { ...range, ...rest, leavesOut: [1, KEYS] }, 1);
    }
    expect(pages).toBe(reverse ? 1 : 3);
    reads.mockClear();
    const [first] = registers.scan(SLOT, { ...range, leavesOut: [1, KEYS] }, 1).entries;
    expect(first?.key).toBe(keyOf(reverse ? 0 : KEYS - 10));
    expect(reads).toHaveBeenCalledOnce();
  }
});

test("a few new keys are compared with few of the others", () => {
  const sorted = Array.from({ length: KEYS }, (_, n) => 2 * n);
  let comparisons = 0;
  const compare = (a: number, b: number): number => {
    comparisons++;
    return a - b;
  };
  const added = [2 * KEYS, 1_001, -1, 7, 7_777];
  const expected = [...sorted, ...added].sort((a, b) => a - b);
  insertSorted(sorted, added, compare);
  expect(sorted).toEqual(expected);
  expect(comparisons).toBeLessThan(100);
});

test("finding expired keys visits only those whose first expiry has passed", () => {
  const expiries = Array.from({ length: KEYS }, (_, entry) => 1_000 + entry);
  const queue = new ExpiryQueue();
  for (const [entry, at] of expiries.entries()) queue.add(entry, at);
  const expiryOf = vi.fn((entry: number): number => expiries[entry] as number);
  expect(queue.expired(999, 10, expiryOf)).toEqual([]);
  expect(expiryOf).not.toHaveBeenCalled();
  expiries[0] = 5_000; // got a later expiry
  expiries[1] = 0; // was deleted
  expect(queue.expired(1_003, 10, expiryOf)).toEqual([2, 3]);
  expect(queue.expired(1_003, 1, expiryOf)).toEqual([2]);
  expect(queue.expired(1_004, 10, expiryOf)).toEqual([2, 3, 4]);
  expect(expiryOf.mock.calls.length).toBeLessThan(15);
  expect(queue.expired(10_000, KEYS, expiryOf)).toHaveLength(KEYS - 1);
});
