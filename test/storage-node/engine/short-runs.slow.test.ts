// The generator of crash loops: each run writes a little, and ends before any background work has.
// The log has to stay short, and to keep every write. `RUNS=1000` sets the number of runs.
import { readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test, vi } from "vitest";
import type { DiskEngineOptions } from "../../../storage-node/engine/directory/data-directory.ts";
import { TableCheck } from "../../../storage-node/engine/table/check.ts";
import { Table } from "../../../storage-node/engine/table/table.ts";
import { type FileLayer, realFiles } from "../../../storage-node/engine/wal/files.ts";
import { value, write } from "../../contract/engine.ts";
import { DiskHistory } from "../../support/engine/disk-history.ts";
import { DiskHarness, SMALL_LIMITS } from "../../support/engine/harness.ts";
import { LONG, sizedBy } from "../../support/long.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";

const RUNS = Number(process.env["RUNS"] ?? (LONG ? 100 : 8));
const KIB = 1024;
const LIMITS = { ...SMALL_LIMITS, segmentBytesFirst: 64 * KIB, logFilesMax: 3, freeBytesMin: 1024 * KIB };
/** A run may add the file of a checkpoint, and prepares the next one. */
const FILES_MAX = LIMITS.logFilesMax + 2;

let harness: DiskHarness;
afterEach(async () => {
  vi.restoreAllMocks();
  await harness.dispose();
});

function logSizes(): number[] {
  const names = readdirSync(harness.directory).filter((name) => name.startsWith("log-"));
  return names.sort().map((name) => statSync(join(harness.directory, name)).size);
}

/** Leaves the record of starts as two kills do. */
const markAsKilled = (): void => writeFileSync(join(harness.directory, "table", "starts"), "\0\0");
const withFree = (bytes: number): FileLayer => ({ ...realFiles, freeBytes: () => Promise.resolve(bytes) });
const errorOf = (code: string): Error => Object.assign(new Error(code), { code });

test.each<[string, Partial<DiskEngineOptions>]>([
  ["a node", {}],
  ["a store with a daily check", { mayDeferCheck: true }],
  ["a disk that refuses puts", { files: withFree(0.7 * LIMITS.freeBytesMin) }],
  ["a disk whose reserve is spent", { files: withFree(0.1 * LIMITS.freeBytesMin) }],
])("short runs do not grow the log of %s", sizedBy("RUNS"), async (_name, options) => {
  const history = new DiskHistory(seededRandom(SEED));
  harness = await DiskHarness.open({ limits: LIMITS, ...options });
  for (let run = 0; run < RUNS; run++) {
    await history.apply(harness, [history.write(history.below(50), history.size(1_000))]);
    await harness.crash();
    if (history.random() < 0.5) markAsKilled();
    expect(logSizes().length).toBeLessThanOrEqual(FILES_MAX);
    await harness.reopen();
  }
  for (const [slot, key, record] of history.registers()) expect(harness.engine.read(slot, key)).toEqual(record);
  await harness.engine.verify();
  expect(harness.engine.damageFoundAt).toBeUndefined();
});

/** Leaves a table that counts as large, and a log for which the next start checkpoints. */
async function leaveLongLog(): Promise<void> {
  harness = await DiskHarness.open({ limits: { ...LIMITS, checkedAtStartBytesMax: 0 } });
  for (let run = 1; run <= LIMITS.logFilesMax; run++) {
    if (run > 1) await harness.reopen();
    await harness.settled(harness.engine.append([write("runs", value(run, String(run)), 7)]));
    if (run === 1) await harness.compact();
    await harness.crash();
  }
}

test("if the table has no room for the checkpoint, a start still frees the unused part of the log", async () => {
  await leaveLongLog();
  vi.spyOn(Table.prototype, "commit").mockRejectedValue(errorOf("ENOSPC"));
  await harness.reopen();
  expect(harness.engine.read(7, "runs")?.value).toBe("3");
  await harness.crash();
  expect(logSizes().slice(0, 3)).toEqual([4 * KIB, 4 * KIB, 4 * KIB]);
});

test("if the checkpoint fails, so does the start, and the next one has all writes", async () => {
  await leaveLongLog();
  vi.spyOn(Table.prototype, "commit").mockRejectedValueOnce(errorOf("EIO"));
  await expect(harness.reopen()).rejects.toThrow("EIO");
  await harness.reopen();
  expect(harness.engine.read(7, "runs")?.value).toBe("3");
  expect([harness.engine.logFiles, harness.reported.failures]).toEqual([1, []]);
});

test("no start waits for the whole check of a large table, but together they finish it", async () => {
  await leaveLongLog();
  markAsKilled();
  const endless = vi.spyOn(TableCheck.prototype, "slot").mockImplementation(function* () {
    for (;;) yield;
  });
  await harness.reopen();
  expect(harness.engine.logFiles).toBe(LIMITS.logFilesMax);
  endless.mockRestore();
  while (harness.engine.logFiles > 1) {
    await harness.crash();
    markAsKilled();
    await harness.reopen();
  }
  expect(harness.engine.read(7, "runs")?.value).toBe("3");
});
