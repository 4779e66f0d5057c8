// Compaction, by the command and at a start.
import { readFileSync, statSync } from "node:fs";
import { afterEach, expect, test } from "vitest";
import { compactDirectory } from "../../../../storage-node/engine/directory/offline.ts";
import { realFiles } from "../../../../storage-node/engine/wal/files.ts";
import { DiskHistory } from "../../../support/engine/disk-history.ts";
import { DiskHarness } from "../../../support/engine/harness.ts";
import { tableFile } from "../../../support/engine/table-damage.ts";
import { write } from "../../../contract/engine.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const KEYS = 3_000;
const OFFLINE = { salvage: false, progress: (): void => {} };
const FULL = { ...realFiles, freeBytes: (): Promise<number> => Promise.resolve(100_000) };

const harnesses: DiskHarness[] = [];
afterEach(async () => {
  for (const harness of harnesses.splice(0)) await harness.dispose();
});

async function opened(options: Parameters<typeof DiskHarness.open>[0] = {}): Promise<DiskHarness> {
  const harness = await DiskHarness.open({
    limits: { mapBytes: 2 ** 32, freeBytesMin: 0, compactAtStartMs: 60_000 },
    ...options,
  });
  harnesses.push(harness);
  return harness;
}

const sizeOf = ({ directory }: DiskHarness): number => statSync(tableFile(directory)).size;

/** A closed engine in which 90 % of the keys were deleted. */
async function mostlyDeleted(): Promise<{ readonly harness: DiskHarness; readonly history: DiskHistory }> {
  const history = new DiskHistory(seededRandom(SEED));
  const harness = await opened();
  const numbers = Array.from({ length: KEYS }, (_, number) => number);
  await history.apply(
    harness,
    numbers.map((number) => history.write(number, history.size(30_000))),
  );
  await harness.compact();
  await history.apply(
    harness,
    numbers.filter((number) => number % 10 > 0).map((number) => history.write(number, null)),
  );
  await history.apply(
    harness,
    [...history.slots].map((slot) => history.purge(slot)),
  );
  await harness.purged();
  await harness.compact();
  await harness.close();
  return { harness, history };
}

function expectSame({ engine }: DiskHarness, { model, slots }: DiskHistory): void {
  model.matches(engine, "after compaction", { recovered: false, slots: [...slots].slice(0, 300) });
}

test("a table of which 90 % were deleted shrinks to at most 1.5 times a new one, if there is space", async () => {
  const { harness, history } = await mostlyDeleted();
  const before = readFileSync(tableFile(harness.directory));
  await expect(compactDirectory(harness.directory, { ...OFFLINE, files: FULL })).rejects.toMatchObject({
    code: "DISK_FULL",
  });
  expect(sizeOf(harness)).toBe(before.length);
  const { bytesBefore, bytesAfter } = await compactDirectory(harness.directory, OFFLINE);
  expect([bytesBefore, bytesAfter]).toEqual([before.length, sizeOf(harness)]);
  const fresh = await opened();
  await fresh.settled(
    fresh.engine.append([...history.registers()].map(([slot, key, record]) => write(key, record, slot))),
  );
  await fresh.compact();
  expect(bytesAfter).toBeLessThan(1.5 * sizeOf(fresh));
  await harness.reopen();
  expectSame(harness, history);
});

test("a start compacts a table that is mostly free, but not without space or at a takeover", async () => {
  const { harness, history } = await mostlyDeleted();
  const before = sizeOf(harness);
  await (await opened({ directory: harness.directory, files: FULL })).close();
  await (await opened({ directory: harness.directory, isTakeover: true })).close();
  expect(sizeOf(harness)).toBe(before);
  await harness.reopen();
  expect(sizeOf(harness)).toBeLessThan(before / 2);
  expectSame(harness, history);
  await history.apply(harness, [history.write(1, 10)]);
  await harness.compact();
  await harness.engine.verify();
  expect(harness.engine.damage).toBeUndefined();
});
