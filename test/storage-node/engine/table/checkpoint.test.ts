// A checkpoint has small transactions while it is ahead of schedule, and large ones while it is
// behind.
import { expect, test } from "vitest";
import { SLOTS } from "../../../../shared/limits.ts";
import { blankControlState } from "../../../../storage-node/engine/control-state.ts";
import { Checkpoint, type CheckpointOptions } from "../../../../storage-node/engine/table/checkpoint.ts";
import { ENGINE_LIMITS } from "../../../../storage-node/engine/engine.ts";
import { emptySummary } from "../../../../storage-node/engine/slot-summary.ts";
import { Memtable } from "../../../../storage-node/engine/memtable/memtable.ts";
import { RecordWriter, writeBody } from "../../../../storage-node/engine/codec.ts";
import type { TableCommit } from "../../../../storage-node/engine/table/table.ts";
import { value, write } from "../../../contract/engine.ts";
import { DiskHarness } from "../../../support/engine/harness.ts";

const KEYS = 4_000;
const OPERATIONS_MAX = 400;

/**
 * Runs a checkpoint of KEYS registers, where each transaction takes 1 ms.
 * @param backlog How full the next memtable is, when this share of the checkpoint is written
 * @param options.periodMs The time since the last checkpoint. Undefined: this is the first one
 * @param options.full Whether the disk is nearly full
 * @param options.slots How many slots have the registers
 * @returns the size of each transaction without the first and the last
 */
async function transactions(
  backlog: (written: number) => number,
  {
    periodMs,
    full = false,
    slots = SLOTS,
  }: { readonly periodMs?: number; readonly full?: boolean; readonly slots?: number } = {},
): Promise<number[]> {
  const sizes: number[] = [];
  let clockMs = 0;
  const table = {
    commit: (commit: TableCommit) => {
      sizes.push(commit.changes?.length ?? 0);
      clockMs++;
      return Promise.resolve(true);
    },
  };
  const dependencies = {
    table,
    registers: { replaceInTable: () => ({ before: null, after: { live: true, bytes: 1, digest: [1, 1] } }) },
    summaries: Array.from({ length: SLOTS }, emptySummary),
    space: { writeSucceeded: () => undefined, checkpointScale: full ? 1 / 16 : 1 },
    limits: { ...ENGINE_LIMITS, transactionOperationsMax: OPERATIONS_MAX },
    backlog: () => backlog(sizes.reduce((sum, size) => sum + size, 0) / KEYS),
    now: () => clockMs,
  };
  const writer = new RecordWriter(256);
  writeBody(writer, { version: [1, 1], origin: [1, 1], value: "value", operation: "", expiresAt: 0 });
  const body = { bytes: writer.buffer, start: 0, end: writer.length };
  const frozen = new Memtable();
  for (let n = 0; n < KEYS; n++) frozen.put(frozen.findOrAdd(n % slots, `key ${n}`), body);
  const meta = { control: blankControlState("i-1" as never), applied: 1, batch: 1, position: KEYS };
  const checkpoint = new Checkpoint(dependencies as unknown as CheckpointOptions);
  if (periodMs !== undefined) {
    await checkpoint.run(new Memtable(), meta);
    sizes.length = 0;
    clockMs = periodMs;
  }
  await checkpoint.run(frozen, meta);
  expect(sizes.reduce((sum, size) => sum + size)).toBe(KEYS);
  return sizes.slice(1, -1);
}

test("transactions are small while the next memtable fills up slowly", async () => {
  for (const share of [0, 1 / 8])
    expect(new Set(await transactions((written) => share * written))).toEqual(new Set([OPERATIONS_MAX / 4]));
});

test("they are small, too, if one slot has all registers", async () => {
  const sizes = await transactions((written) => written / 8, { slots: 1 });
  expect(new Set(sizes)).toEqual(new Set([OPERATIONS_MAX / 4]));
});

test("transactions are large if the next memtable is already half full", async () => {
  expect(new Set(await transactions(() => 0.5))).toEqual(new Set([OPERATIONS_MAX]));
});

test("transactions are large if the last checkpoint was only as long ago as this one takes", async () => {
  const transactionsMin = KEYS / OPERATIONS_MAX;
  expect(new Set(await transactions(() => 0, { periodMs: transactionsMin }))).toEqual(new Set([OPERATIONS_MAX]));
  expect(new Set(await transactions(() => 0, { periodMs: 100 * transactionsMin }))).toEqual(
    new Set([OPERATIONS_MAX / 4]),
  );
});

test("transactions are always small if the disk is nearly full", async () => {
  expect(new Set(await transactions(() => 1, { full: true }))).toEqual(new Set([OPERATIONS_MAX / 4]));
});

test("a node that joins wipes all slots, and empty ones need no transactions of their own", async () => {
  let commits = 0;
  const tableCommitted = (): Promise<void> => Promise.resolve(void commits++);
  const harness = await DiskHarness.open({ limits: { freeBytesMin: 0 }, tableCommitted });
  const slots = Array.from({ length: SLOTS }, (_, slot) => slot);
  harness.engine.append([{ type: "role", slots, role: "incoming", stamp: [1, 1], wipe: true }]);
  await harness.settled(harness.engine.append(slots.map((slot) => write("apple", value(1), slot))));
  commits = 0;
  await harness.engine.checkpoint();
  expect(commits).toBeLessThan(20);
  await harness.dispose();
});
