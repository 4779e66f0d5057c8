// N9 on the real engine: a large purge is linear, survives restarts, and blocks no request.
// The short tests count reads of the table. The long one measures CPU time, and prints it.
import { setImmediate as nextIteration } from "node:timers/promises";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { slotOf } from "../../../shared/model/hash.ts";
import { ZERO } from "../../../shared/model/record.ts";
import type { Cursor, DigestResult, ListResult } from "../../../shared/protocol/node-messages.ts";
import { Control } from "../../../storage-node/core/control.ts";
import { digest, list } from "../../../storage-node/core/transfer.ts";
import { ENGINE_LIMITS, PASSED_MAX, type WalRecord } from "../../../storage-node/engine/engine.ts";
import { GuardedTable } from "../../../storage-node/engine/table/guarded-table.ts";
import { listAll, recountParts, value, write } from "../../contract/engine-fixtures.ts";
import { DiskHarness, removeDirectory, temporaryDirectory } from "../../support/engine/harness.ts";
import { longTest } from "../../support/long.ts";
import { buildProgram, startProgram } from "../../support/processes/node-process.ts";

const SLOT = slotOf("queue", 0);
const BATCH = 1_000;
/** One key in so many is alive, so that no single run of removed keys can be skipped. */
const LIVE_EVERY = 500;

let harness: DiskHarness | undefined;

afterEach(async () => {
  vi.restoreAllMocks();
  await harness?.dispose();
  harness = undefined;
});

class Store {
  readonly harness: DiskHarness;
  readonly slots: readonly number[];
  readonly live: string[] = [];

  private constructor(opened: DiskHarness, slotCount: number) {
    this.harness = opened;
    this.slots = Array.from({ length: slotCount }, (_, index) => (SLOT + index) % 4_096).sort((a, b) => a - b);
  }

  /** Its table has the tombstones, and its log a purge of them that has not begun. */
  static async withPurgeInLog(count: number, { slots = 1, memtableBytesMax = ENGINE_LIMITS.memtableBytesMax } = {}) {
    await harness?.dispose();
    harness = await DiskHarness.open({ limits: { memtableBytesMax } });
    const store = new Store(harness, slots);
    await store.#append([{ type: "role", slots: store.slots, role: "member", stamp: [1, 1], wipe: false }]);
    for (let start = 0; start < count; start += BATCH)
      await store.#append(Array.from({ length: BATCH }, (_, index) => store.#record(start + index)));
    await harness.compact();
    await store.#append(store.slots.map((slot) => ({ type: "purge", slot, upTo: [1, count] })));
    await harness.crash();
    return store;
  }

  #record(n: number): WalRecord {
    const key = `queue~${String(n).padStart(9, "0")}`;
    const isLive = Math.floor(n / this.slots.length) % LIVE_EVERY === 0;
    if (isLive) this.live.push(key);
    return write(key, value(n + 1, isLive ? "job" : null), this.slots[n % this.slots.length]);
  }

  #append(records: readonly WalRecord[]): Promise<void> {
    return this.harness.settled(this.harness.engine.append(records));
  }

  get tombstones(): number {
    return this.slots.reduce((sum, slot) => sum + this.harness.engine.counts(slot).tombstones, 0);
  }

  get #request() {
    return { slots: this.slots, stamps: this.slots.map(() => [1, 1] as const) };
  }

  list(after: Cursor | undefined, values = false) {
    const { engine } = this.harness;
    return list(engine, new Control(engine), {
      op: "list",
      ...this.#request,
      limit: 250,
      values,
      ...(after && { after }),
    });
  }

  digest(parts: { readonly parts?: number; readonly after?: Cursor } = {}) {
    const { engine } = this.harness;
    return digest(engine, new Control(engine), { op: "digest", ...this.#request, ...parts });
  }
}

/** Counts the registers that the table returns from now on. */
function countTableReads(): () => number {
  const pages = vi.spyOn(GuardedTable.prototype, "page");
  const entries = vi.spyOn(GuardedTable.prototype, "entry");
  return () => {
    const count = pages.mock.results.reduce(
      (sum, page) => sum + (page.value as unknown[]).length,
      entries.mock.calls.length,
    );
    pages.mockClear();
    entries.mockClear();
    return count;
  };
}

test("a start does not wait for the purge in its log, which then reads each tombstone once", async () => {
  const store = await Store.withPurgeInLog(10_000);
  const reads = countTableReads();
  await store.harness.reopen();
  const { tombstones } = store;
  expect(tombstones).toBe(10_000 - store.live.length);
  await store.harness.purged();
  expect(store.tombstones).toBe(0);
  expect(reads()).toBe(tombstones);
});

test("while a slot is purged, it is listed, but neither compared nor copied", async () => {
  const store = await Store.withPurgeInLog(10_000);
  await store.harness.reopen();
  const refusal = { status: "error", code: "OVERLOADED", purging: [SLOT] };
  expect(store.digest()).toMatchObject(refusal);
  expect(store.list(undefined, true)).toMatchObject(refusal);
  expect(store.list(undefined)).toMatchObject({ status: "ok" });
  await store.harness.purged();
  expect((store.digest() as DigestResult).slots[0]?.slice(2)).toEqual([20, 0, expect.any(Number), [1, 10_000]]);
});

test("a purge fills no memtable, and each short run keeps what its checkpoints have removed", async () => {
  const store = await Store.withPurgeInLog(10_000, { memtableBytesMax: 2 * 1024 * 1024 });
  const left: number[] = [];
  do {
    await store.harness.reopen();
    const { engine } = store.harness;
    left.push(store.tombstones);
    while (engine.purging.length > 0 && engine.counters.checkpoints.count === 0) {
      expect(engine.accepts(1_000)).toBe(true);
      await nextIteration();
    }
    if (engine.purging.length === 0) break;
    await store.harness.crash();
  } while (left.length < 20);
  expect(store.tombstones).toBe(0);
  expect(left.length).toBeGreaterThan(1);
  expect(new Set(left).size).toBe(left.length);
});

test.each([1, 100])("after a purge in %i slots, each page of a listing passes few removed keys", async (slots) => {
  const store = await Store.withPurgeInLog(10_000, { slots });
  await store.harness.reopen();
  await store.harness.purged();
  const reads = countTableReads();
  const keys: string[] = [];
  let after: Cursor | undefined;
  do {
    const page = store.list(after) as ListResult;
    expect(reads()).toBeLessThan(3 * PASSED_MAX);
    keys.push(...page.entries.map(([, key]) => key));
    after = page.next;
  } while (after);
  expect(keys.sort()).toEqual(store.live);
});

test("so does each page of part digests, and writes between the pages count", async () => {
  const store = await Store.withPurgeInLog(10_000);
  await store.harness.reopen();
  await store.harness.purged();
  const reads = countTableReads();
  const { engine } = store.harness;
  for (let [n, after] = [20_000, undefined as Cursor | undefined]; ;) {
    const page = store.digest({ parts: 1_000, ...(after && { after }) }) as DigestResult;
    expect(reads()).toBeLessThan(3 * PASSED_MAX);
    after = page.next;
    if (!after) break;
    await store.harness.settled(
      engine.append([1, 15].map((place) => write(store.live[place] as string, value(++n), SLOT))),
    );
  }
  expect(engine.parts(SLOT, undefined, 1_000).parts).toEqual(recountParts(listAll(engine, SLOT, 100), ZERO));
});

longTest(
  "four times the tombstones cost at most five times the CPU, and a million block for less than 50 ms",
  async () => {
    buildProgram();
    const folder = await temporaryDirectory();
    onTestFinished(() => removeDirectory(folder));
    const counts = ["1000000", "100000", "400000"];
    const { code, stdout, stderr } = await startProgram("purge-cost.mjs", counts, folder, [], import.meta.dirname)
      .ended;
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    process.stdout.write(`purges:\n${stdout}`);
    const [million, small, large] = stdout
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
    expect(million.before).toBeGreaterThan(900_000);
    expect([million.left, small.left, large.left]).toEqual([0, 0, 0]);
    expect(large.cpuMs / small.cpuMs).toBeLessThanOrEqual(5);
    expect(million.longestMs).toBeLessThan(50);
  },
);
