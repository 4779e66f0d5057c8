// MDB_BAD_TXN: a scrub decides whether the table is damaged. No known history makes lmdb-js raise
// it with our settings, so these tests inject the error.
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { SLOTS } from "../../../../shared/limits.ts";
import { compactDirectory } from "../../../../storage-node/engine/directory/offline.ts";
import { Table } from "../../../../storage-node/engine/table/table.ts";
import { value, write } from "../../../contract/engine.ts";
import { DiskHarness, SMALL_LIMITS } from "../../../support/engine/harness.ts";
import { flipBitIn } from "../../../support/engine/table-damage.ts";
import { until } from "../../../support/polling.ts";

const BAD_TXN = Object.assign(new Error("MDB_BAD_TXN"), { code: -30_782 });

let harness: DiskHarness;

beforeEach(async () => {
  harness = await DiskHarness.open({ limits: { ...SMALL_LIMITS, spaceRetryMs: 10 } });
  await harness.settled(harness.engine.append([write("in the table", value(1, "old"), 4_000)]));
  await harness.compact();
  await harness.settled(harness.engine.append([write("in the log", value(2, "new"), 100)]));
});

afterEach(async () => {
  vi.restoreAllMocks();
  await harness.dispose();
});

async function expectWriteAfterRestart(): Promise<void> {
  await harness.crash();
  await harness.reopen();
  expect(harness.engine.read(100, "in the log")?.value).toBe("new");
  expect(harness.reported.failures).toEqual([]);
}

test("an intact table is scrubbed, takes the checkpoint, and never counts as damaged", async () => {
  const { engine } = harness;
  const commit = vi.spyOn(Table.prototype, "commit");
  for (const checkpoints of [2, 3]) {
    commit.mockRejectedValueOnce(BAD_TXN);
    void engine.checkpoint();
    await until("the retry", () => engine.isFrozen || engine.counters.checkpoints.count === checkpoints);
    expect(engine.damageFoundAt).toBeUndefined();
  }
  await until("the end of the scrub", () => engine.scrubbedAt !== undefined);
  await expectWriteAfterRestart();
  expect(harness.engine.logRecords).toBe(0);
});

test("if the scrub finds damage, LMDB does not write again", async () => {
  const { engine } = harness;
  flipBitIn(harness.directory, "in the table");
  const commit = vi.spyOn(Table.prototype, "commit").mockRejectedValueOnce(BAD_TXN);
  void engine.checkpoint();
  await until("the scrub", () => engine.isFrozen && engine.scrubbedSlots === SLOTS);
  expect(engine.damage?.text).toMatch(/^slot 4000 has lost keys[^;]*$/);
  expect(commit).toHaveBeenCalledTimes(1);
  await expectWriteAfterRestart();
});

test("a second refusal freezes the table, and compact replaces it without a loss", async () => {
  const { engine } = harness;
  const commit = vi.spyOn(Table.prototype, "commit").mockRejectedValue(BAD_TXN);
  void engine.checkpoint();
  await until("the verdict", () => engine.isFrozen);
  expect(commit).toHaveBeenCalledTimes(2);
  expect(engine.read(4_000, "in the table")?.value).toBe("old");
  await harness.close();
  commit.mockReset().mockRejectedValueOnce(BAD_TXN).mockRejectedValueOnce(BAD_TXN);
  await compactDirectory(harness.directory, { salvage: false, progress: () => {} });
  await expectWriteAfterRestart();
  expect(harness.engine.damage).toBeUndefined();
});
