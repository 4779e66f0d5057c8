// When a running engine saves a damaged log, and when it must not. running-damage.slow.test.ts has
// the kinds of damage.
import fs from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { SLOTS } from "../../../../shared/limits.ts";
import type { NodeId } from "../../../../shared/model/record.ts";
import { StorageNode } from "../../../../storage-node/core/node.ts";
import { deleteDamagedData, setDamagedDataAside } from "../../../../storage-node/engine/directory/set-aside.ts";
import { nodeMetricsText } from "../../../../storage-node/metrics.ts";
import { type FileLayer, realFiles } from "../../../../storage-node/engine/wal/files.ts";
import { value, write } from "../../../contract/engine.ts";
import { DiskHarness, SMALL_LIMITS } from "../../../support/engine/harness.ts";
import { flipBitIn, tableFile, zeroPageOf } from "../../../support/engine/table-damage.ts";
import { until } from "../../../support/polling.ts";

const LIMITS = { ...SMALL_LIMITS, freeBytesMin: 1_000, spaceRetryMs: 10, checkedAtStartBytesMax: 0 };

let harness: DiskHarness;
let freeBytes: number;
const committed = vi.fn<() => void>();
const readPart = vi.fn(realFiles.readPart);

beforeEach(async () => {
  freeBytes = 2 ** 40;
  committed.mockReset();
  const files: FileLayer = { ...realFiles, readPart, freeBytes: () => Promise.resolve(freeBytes) };
  harness = await DiskHarness.open({ files, limits: LIMITS, tableCommitted: () => Promise.resolve(committed()) });
  await harness.settled(harness.engine.append([write("a", value(1, "in the table"), 1)]));
  await harness.compact();
  await harness.settled(harness.engine.append([write("b", value(2, "in the log"), 2)]));
  await harness.counted();
});

afterEach(() => harness.dispose());

/** @returns the file */
function damageLog(): string {
  const file = join(harness.directory, "log-0000000002");
  const bytes = fs.readFileSync(file);
  bytes[bytes.indexOf("in the log")]! ^= 1;
  fs.writeFileSync(file, bytes, { flag: "r+" });
  return file;
}

async function expectSaved(file: string): Promise<void> {
  await until("its removal", () => !fs.existsSync(file));
  await harness.crash();
  await harness.reopen();
  expect(harness.engine.read(2, "b")?.value).toBe("in the log");
  expect(harness.engine.damageFoundAt).toBeDefined();
}

test("a node that has started empty to heal knows of the damage, also after that", async () => {
  await harness.close();
  await setDamagedDataAside(harness.directory, { id: "A" as NodeId, address: "", weight: 1, seeds: [] });
  await harness.reopen();
  await deleteDamagedData(harness.directory);
  await harness.close();
  await harness.reopen();
  expect(harness.engine.damageFoundAt).toBeDefined();
});

test("until a scrub has ended, the metric of its age counts from the start of the first", async () => {
  await harness.close();
  const saved = { startedAt: Date.now(), unscrubbedSince: 1_000, slot: 0, damage: [] };
  fs.writeFileSync(join(harness.directory, "table", "scrub"), JSON.stringify(saved));
  await harness.reopen();
  const { directory, engine } = harness;
  const metrics = await nodeMetricsText(directory, new StorageNode(engine, () => 8_000).status(), engine.counters);
  expect(metrics).toMatch(/^kv_table_scrub_age_seconds 7$/m);
  expect(metrics).not.toMatch(/^kv_storage_damage_age_seconds/m);
});

test("the background scrub saves a damaged log", async () => {
  await harness.close();
  const nearlyDone = { startedAt: Date.now() - 7 * 86_400_000, slot: SLOTS - 1, damage: [] };
  fs.writeFileSync(join(harness.directory, "table", "scrub"), JSON.stringify(nearlyDone));
  await harness.reopen();
  await expectSaved(damageLog());
});

test("a damaged value does not forbid the checkpoint", async () => {
  flipBitIn(harness.directory, "in the table");
  const file = damageLog();
  await harness.engine.verify();
  expect(harness.engine.damage?.text).toBe('the key "a" fails its checksum');
  await expectSaved(file);
});

test("with a damaged page, the engine reports both, and keeps its files", async () => {
  zeroPageOf(harness.directory, "in the table");
  const files = [damageLog(), tableFile(harness.directory)];
  const before = files.map((file) => fs.readFileSync(file, "base64"));
  await harness.engine.verify();
  expect(harness.engine.damage?.text).toMatch(/^log-0000000002 is unreadable at byte 32 .* lost keys/);
  expect(harness.engine.read(2, "b")?.value).toBe("in the log");
  await harness.close();
  expect(files.map((file) => fs.readFileSync(file, "base64"))).toEqual(before);
});

test("on a full disk, the engine reports the damage until it has room to save the log", async () => {
  await harness.compact();
  await harness.close();
  freeBytes = 0;
  await harness.reopen();
  await until("the full disk", () => harness.engine.admission === "nothing");
  const file = join(harness.directory, "log-0000000003");
  fs.truncateSync(file, 10);
  await harness.engine.verify();
  expect(harness.engine.damage?.text).toMatch(/^log-0000000003 is unreadable at byte 0 /);
  freeBytes = 2 ** 40;
  await expectSaved(file);
});

test("a scrub reads what a checkpoint moves into a slot that it has passed", async () => {
  damageLog();
  committed.mockImplementationOnce(() => flipBitIn(harness.directory, "in the log"));
  await harness.engine.verify();
  expect(harness.engine.damage?.text).toBe('the key "b" fails its checksum');
});

test("a large batch is read in small parts", async () => {
  await harness.settled(harness.engine.append([write("c", value(3, "c".repeat(100_000)), 3)]));
  await harness.engine.verify();
  expect(Math.max(...readPart.mock.calls.map(([, , count]) => count))).toBe(64 * 1024);
  expect(harness.messages).toEqual([]);
});
