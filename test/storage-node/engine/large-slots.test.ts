// How many registers the engine visits when a slot has many keys. The contract (test/contract)
// covers the results.
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { nextKey, type StoredRecord, type Version, ZERO } from "../../../shared/model/record.ts";
import { RecordWriter, writeBody } from "../../../storage-node/engine/codec.ts";
import { ExpiryQueue } from "../../../storage-node/engine/memtable/expiry-queue.ts";
import { Memtable } from "../../../storage-node/engine/memtable/memtable.ts";
import { RegisterStore } from "../../../storage-node/engine/register-store.ts";
import { insertSorted } from "../../../storage-node/engine/sorted.ts";
import type { GuardedTable } from "../../../storage-node/engine/table/guarded-table.ts";
import type { TableChange } from "../../../storage-node/engine/table/table.ts";
import { NEVER, writeTableKey, writeTableValue } from "../../../storage-node/engine/table/format.ts";
import { SLOT, value } from "../../contract/engine-fixtures.ts";
import { openTable, removeDirectory, temporaryDirectory } from "../../support/engine/harness.ts";

const KEYS = 5_000;

let directory: string;
let table: GuardedTable;
let registers: RegisterStore;
let purged: Version;

beforeEach(async () => {
  directory = await temporaryDirectory();
  table = await openTable(directory);
  purged = ZERO;
  registers = new RegisterStore(table, {
    summaries: table.readState().summaries,
    purged: () => purged,
    newestInTable: ZERO,
  });
});

afterEach(async () => {
  vi.restoreAllMocks();
  await table.close();
  await removeDirectory(directory);
});

const keyOf = (n: number): string => `key ${String(n).padStart(6, "0")}`;

function put(n: number, record: StoredRecord, slot = SLOT): void {
  const writer = new RecordWriter(256);
  writeBody(writer, record);
  registers.write(slot, keyOf(n), { bytes: writer.buffer, start: 0, end: writer.length });
}

function purge(): void {
  purged = [1, KEYS];
  registers.purge(SLOT);
}

test("a purge runs in steps of a few keys, and no summary, checkpoint or write waits for it", () => {
  for (let n = 0; n < KEYS; n++) put(n, value(n + 1, null));
  registers.count(() => false);
  purge();
  for (let steps = 0; steps < 10; steps++) expect(registers.purges.work(() => true)).toBe(false);
  put(KEYS, value(1, null));
  registers.rotate();
  purge();
  expect(registers.summary(SLOT).tombstones).toBe(KEYS + 1 - 10 * 16);
  expect(registers.purges.slots).toEqual([SLOT]);
  expect(registers.purges.work(() => false)).toBe(true);
  expect(registers.summary(SLOT)).toMatchObject({ digest: [0, 0], tombstones: 0 });
});

test("a large purge does not hold up a small one in another slot", () => {
  for (let n = 0; n < KEYS; n++) put(n, value(n + 1, null));
  put(0, value(1, null), SLOT + 1);
  purge();
  registers.purge(SLOT + 1);
  for (let steps = 0; steps < 2; steps++) registers.purges.work(() => true);
  expect(registers.purges.slots).toEqual([SLOT]);
});

test("scans skip each of several runs of deleted keys, also after a write into one of them", () => {
  const heads = [1_000, 3_000, KEYS];
  for (let n = 0; n <= KEYS; n++) put(n, value(n + 1, heads.includes(n) ? "job" : null));
  const headFrom = (n: number): string | undefined => {
    for (let from = keyOf(n); ;) {
      const { entries, next } = registers.scan(SLOT, { from, leavesOut: [1, 2 * KEYS] }, 1);
      if (entries[0] || next === undefined) return entries[0]?.key;
      from = nextKey(next);
    }
  };
  const firstKeys = (): unknown[] => [0, 1_001, 3_001].map(headFrom);
  expect(firstKeys()).toEqual(heads.map(keyOf));
  put(2_000, value(KEYS + 2, "urgent"));
  expect(headFrom(1_001)).toBe(keyOf(2_000));
  put(2_000, value(KEYS + 3, null));
  const reads = vi.spyOn(table, "page");
  expect(firstKeys()).toEqual(heads.map(keyOf));
  expect(reads.mock.calls.length).toBeLessThan(6);
});

test("the oldest layer's expired keys are listed first", async () => {
  for (let n = 0; n < 10; n++) put(n, { ...value(n + 1), expiresAt: 1_000 });
  await table.commit({ changes: tableChanges(registers.rotate()) });
  registers.dropImmutable();
  for (let n = 10; n < 20; n++) put(n, { ...value(n + 1), expiresAt: 2_000 });
  expect(registers.expired(SLOT, 10_000, 10).map(({ expiresAt }) => expiresAt)).toEqual(Array(10).fill(1_000));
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

test("a scan for changes since the last checkpoint skips the table, and hides nothing from later scans", async () => {
  for (let n = 0; n < 400; n++) put(n, value(n + 1));
  const memtable = registers.rotate();
  for (const entry of memtable.order.of(SLOT)) registers.replaceInTable(SLOT, entry);
  await table.commit({ changes: tableChanges(memtable) });
  registers.dropImmutable();
  for (let n = 0; n < 400; n += 2) registers.remove(SLOT, [keyOf(n)]);
  put(400, value(401));
  const keysSince = (seq: number): string[] =>
    registers.scan(SLOT, { from: "", leavesOut: ZERO, since: [1, seq] }, 1_000).entries.map(({ key }) => key);
  const reads = vi.spyOn(table, "page");
  expect([keysSince(401), reads.mock.calls]).toEqual([[keyOf(400)], []]);
  expect(keysSince(400)).toContain(keyOf(399));
  expect(keysSince(1)).toHaveLength(201);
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
    expect(pages).toBe(reverse ? 1 : 5);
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

test("a range that a scan has found empty is skipped, until any layer has a key in it", async () => {
  const range = { from: keyOf(5), to: keyOf(7), leavesOut: ZERO };
  put(1, value(1));
  expect(registers.mayHold(SLOT, range)).toBe(true);
  registers.scan(SLOT, { ...range, since: [9, 9] }, 1); // does not read the table
  registers.scan(SLOT, { ...range, to: keyOf(6) }, 1);
  expect(registers.mayHold(SLOT, range)).toBe(true);
  registers.scan(SLOT, range, 1);
  expect(registers.mayHold(SLOT, range)).toBe(false);
  put(6, value(2));
  expect(registers.mayHold(SLOT, range)).toBe(true);
  await table.commit({ changes: tableChanges(registers.rotate()) });
  expect(registers.mayHold(SLOT, range)).toBe(true);
  registers.dropImmutable();
  expect(registers.mayHold(SLOT, range)).toBe(true);
});
