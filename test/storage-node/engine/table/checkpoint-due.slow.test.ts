// When a checkpoint begins: when the memtable is large, or when the log has so many bytes or
// records that recovery would take long. And how much the engine accepts meanwhile.
import { afterEach, expect, test } from "vitest";
import { value, write } from "../../../contract/engine.ts";
import { DiskHarness, SMALL_LIMITS } from "../../../support/engine/harness.ts";

const NEVER = 2 ** 40;
const RECORDS = 20;
const TEXT = "v".repeat(1_000);

let harness: DiskHarness;

afterEach(() => harness.dispose());

async function open(limits: object): Promise<void> {
  const never = { memtableBytesMax: NEVER, walBytesMax: NEVER, walRecordsMax: NEVER };
  harness = await DiskHarness.open({ limits: { ...SMALL_LIMITS, ...never, ...limits } });
}

async function writes(count: number, keys = 1): Promise<void> {
  for (let n = 1; n <= count; n++)
    await harness.settled(harness.engine.append([write(`key-${n % keys}`, value(n, TEXT))]));
}

/** A checkpoint is counted before its end, and until then no write can request the next one. */
async function checkpointed(count = 1): Promise<void> {
  while (harness.engine.counters.checkpoints.count < count) await new Promise((resolve) => setImmediate(resolve));
  await harness.engine.checkpointed();
}

test.each([
  { why: "size of the memtable", limits: { memtableBytesMax: RECORDS * TEXT.length }, keys: RECORDS },
  { why: "size of the log", limits: { walBytesMax: RECORDS * TEXT.length }, keys: 1 },
  { why: "number of records in the log", limits: { walRecordsMax: RECORDS }, keys: 1 },
])("a checkpoint begins because of the $why, which then counts from zero", async ({ limits, keys }) => {
  await open(limits);
  for (const count of [1, 2]) {
    await writes(RECORDS, keys);
    await checkpointed(count);
    await writes(RECORDS / 4, keys);
    await harness.engine.checkpointed();
    expect(harness.engine.counters.checkpoints.count).toBe(count);
  }
  expect(harness.reported.failures).toEqual([]);
});

test.each([
  { why: "bytes", limits: { walBytesMax: RECORDS * TEXT.length } },
  { why: "records", limits: { walRecordsMax: RECORDS } },
])("$why of the log that were replayed after a crash count, too", async ({ limits }) => {
  await open(limits);
  await writes(RECORDS / 2);
  await harness.crash();
  await harness.reopen();
  expect(harness.engine.counters.checkpoints.count).toBe(0);
  await writes(RECORDS / 2);
  await checkpointed();
});

test("a replayed memtable that is too full for any write is checkpointed without one", async () => {
  const limits = { ...SMALL_LIMITS, memtableBytesMax: NEVER, walBytesMax: NEVER, walRecordsMax: NEVER };
  harness = await DiskHarness.open({ limits });
  const count = RECORDS + Math.ceil(limits.batchBytesMax / TEXT.length);
  await writes(count, count);
  await harness.crash();
  limits.memtableBytesMax = TEXT.length;
  await harness.reopen();
  expect(harness.engine.accepts(1)).toBe(false);
  await harness.engine.checkpointed();
  expect(harness.engine.accepts(1)).toBe(true);
});

test("while a checkpoint runs, the next memtable may fill up only as fast as the checkpoint advances", async () => {
  const { memtableBytesMax } = SMALL_LIMITS;
  let proceed: (() => void) | undefined;
  let isHeld = false;
  const held = new Promise<void>((resolve) => (proceed = resolve));
  harness = await DiskHarness.open({ tableCommitted: () => (isHeld ? held : Promise.resolve()) });
  isHeld = true;
  await writes(memtableBytesMax / TEXT.length, RECORDS * RECORDS);
  const accepted = [1, memtableBytesMax / 2].map((bytes) => harness.engine.accepts(bytes));
  proceed?.();
  await checkpointed();
  expect(accepted).toEqual([true, false]);
  expect(harness.engine.accepts(memtableBytesMax / 2)).toBe(true);
});
