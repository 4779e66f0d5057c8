// The generator of damaged disks: random histories, and then damage at a random place of the table.
//
// After a scrub, damage is found or harmless, every answer is right or DAMAGED, and a write replaces
// a damaged record. Salvage keeps what could be read, invents nothing, and counts what is lost.
// `DAMAGES=1000` sets the number of damages.
import { cpSync, readFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { afterEach, expect, test } from "vitest";
import { isDamaged } from "../../../../shared/errors.ts";
import { SLOTS } from "../../../../shared/limits.ts";
import { compareKeys, type StoredRecord } from "../../../../shared/model/record.ts";
import { DataDirectoryError } from "../../../../storage-node/engine/directory/errors.ts";
import { compactDirectory } from "../../../../storage-node/engine/directory/offline.ts";
import type { Engine } from "../../../../storage-node/engine/engine.ts";
import { value, write } from "../../../contract/engine.ts";
import { DiskHistory } from "../../../support/engine/disk-history.ts";
import { DiskHarness, removeDirectory, SMALL_LIMITS, temporaryDirectory } from "../../../support/engine/harness.ts";
import { damageTable, tableFile } from "../../../support/engine/table-damage.ts";
import { LONG, sizedBy } from "../../../support/long.ts";
import { until } from "../../../support/polling.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const DAMAGES = Number(process.env["DAMAGES"] ?? (LONG ? 60 : 20));
const DAMAGES_PER_HISTORY = 20;
const LIMITS = { ...SMALL_LIMITS, transactionOperationsMax: 200, compactAtStartMs: 0 };
/** Newer than all versions of a history. */
const REPLACEMENT = value(1e9, "replacement");

const harnesses: DiskHarness[] = [];
const directories: string[] = [];

async function cleanUp(): Promise<void> {
  for (const harness of harnesses.splice(0)) await harness.crash();
  for (const directory of directories.splice(0)) await removeDirectory(directory);
}

interface Original {
  readonly history: DiskHistory;
  readonly harness: DiskHarness;
  /** The table's file in the middle of the history. */
  readonly earlier: Buffer;
  readonly hasLog: boolean;
}

let original: Original | undefined;

afterEach(async () => {
  await cleanUp();
  await original?.harness.dispose();
});

async function writeHistory(seed: number): Promise<Original> {
  const history = new DiskHistory(seededRandom(seed));
  const harness = await DiskHarness.open({ limits: LIMITS });
  const keys = 100 + history.below(900);
  const bytesMax = [100, 3_000, 70_000][history.below(3)] as number;
  const round = async (count: number): Promise<void> => {
    const size = (): number | null => (history.random() < 0.2 ? null : history.size(bytesMax));
    await history.apply(
      harness,
      Array.from({ length: count }, () => history.write(history.below(keys), size())),
    );
  };
  await round(keys);
  await history.apply(
    harness,
    [...history.slots].filter(() => history.random() < 0.3).map((slot) => history.purge(slot)),
  );
  await harness.purged();
  await harness.compact();
  const earlier = readFileSync(tableFile(harness.directory));
  await round(history.below(keys));
  await harness.compact();
  const hasLog = seed % 2 === 0;
  if (hasLog) await round(20);
  await harness.close();
  return { history, harness, earlier, hasLog };
}

function orDamaged<Found>(read: () => Found): Found | "damaged" {
  try {
    return read();
  } catch (error) {
    if (!isDamaged(error)) throw error;
    return "damaged";
  }
}

type Register = readonly [slot: number, key: string, record: StoredRecord];

/** Checks reads and listings. @returns the registers that cannot be read, and how many listings */
function readAll(engine: Engine, registers: readonly Register[]): { failed: Register[]; failedListings: number } {
  const failed: Register[] = [];
  const slots = new Map<number, { key: string; record: StoredRecord }[]>();
  const check = (found: unknown, expected: unknown): boolean => {
    if (found !== "damaged" && !isDeepStrictEqual(found, expected)) expect(found).toEqual(expected);
    return found === "damaged";
  };
  for (const register of registers) {
    const [slot, key, record] = register;
    if (
      check(
        orDamaged(() => engine.read(slot, key)),
        record,
      )
    )
      failed.push(register);
    check(
      orDamaged(() => engine.read(slot, `${key}?`)),
      undefined,
    );
    slots.set(slot, [...(slots.get(slot) ?? []), { key, record }]);
  }
  let failedListings = 0;
  for (const [slot, entries] of slots) {
    const listed = orDamaged(() => engine.list(slot, undefined, 1_000).map(({ key, record }) => ({ key, record })));
    if (
      check(
        listed,
        entries.toSorted((a, b) => compareKeys(a.key, b.key)),
      )
    )
      failedListings++;
    // N15: the first calls build a filter. It hides neither a key nor the error of a listing.
    const prefixes = [...entries.map(({ key }) => key), ...(listed === "damaged" ? ["absent:"] : [])];
    expect([...prefixes, ...prefixes].filter((prefix) => !engine.mayHoldPrefix(slot, prefix))).toEqual([]);
    const expired = orDamaged(() => engine.expired(slot, 2 ** 41, 1_000));
    const isExpired = (key: string): boolean =>
      entries.some((entry) => entry.key === key && entry.record.expiresAt > 0 && entry.record.expiresAt <= 2 ** 41);
    if (expired !== "damaged") expect(expired.map(({ key }) => key).filter((key) => !isExpired(key))).toEqual([]);
  }
  return { failed, failedListings };
}

/** @param inBackground LMDB has the file open while the scrub runs. */
async function openScrubbed(directory: string, inBackground: boolean): Promise<DiskHarness> {
  const limits = inBackground ? { ...LIMITS, checkedAtStartBytesMax: 0 } : LIMITS;
  const harness = await DiskHarness.open({ directory, limits });
  harnesses.push(harness);
  if (inBackground) harness.engine.scrub();
  await until("the scrub", () => harness.engine.scrubbedSlots === SLOTS);
  return harness;
}

/** No answer may be wrong before the daily check has come to its slot. */
async function openWithDailyCheck(directory: string, registers: readonly Register[]): Promise<DiskHarness> {
  const harness = await DiskHarness.open({ directory, limits: LIMITS, mayDeferCheck: true });
  harnesses.push(harness);
  // Slot by slot, so that LMDB lists checked slots beside damage that is still unknown.
  for (const slot of new Set(registers.map(([each]) => each)))
    readAll(
      harness.engine,
      registers.filter(([each]) => each === slot),
    );
  await harness.engine.dailyCheck();
  await until("the scrub", () => harness.engine.scrubbedSlots === SLOTS);
  return harness;
}

/** The registers that cannot be read, and the slots in which the scrub has found lost keys. */
interface Known {
  readonly failed: readonly Register[];
  readonly found: readonly number[];
}

/** @returns the outcome */
async function salvage(directory: string, all: readonly Register[], { failed, found }: Known): Promise<string> {
  const progress = (): void => {};
  await expect(compactDirectory(directory, { progress, salvage: false })).rejects.toMatchObject({ code: "DAMAGED" });
  const damaged = readFileSync(tableFile(directory));
  const {
    kept = "",
    lost: losses = [],
    doubtfulSlots = [],
  } = (await compactDirectory(directory, { progress, salvage: true })).salvage ?? {};
  expect(readFileSync(kept).equals(damaged)).toBe(true);
  const { engine } = await openScrubbed(directory, false);
  expect(engine.damage).toBeUndefined();
  const named = [...doubtfulSlots, ...losses.map(({ slot }) => slot)];
  expect(named.filter((slot) => !found.includes(slot))).toEqual([]);
  const registers = all.filter(([slot]) => !doubtfulSlots.includes(slot));
  const lost = registers.filter(([slot, key]) => engine.read(slot, key) === undefined);
  expect(lost.filter((register) => !failed.includes(register))).toEqual([]);
  expect(
    readAll(
      engine,
      registers.filter((register) => !lost.includes(register)),
    ),
  ).toEqual({ failed: [], failedListings: 0 });
  const unreported = lost.filter(
    ([slot, , record]) => record.value !== null && !losses.some((loss) => loss.slot === slot),
  );
  expect(unreported).toEqual([]);
  return lost.length + doubtfulSlots.length === 0 ? "salvaged whole" : "salvaged with losses";
}

/** @returns the outcome */
async function tryDamage({ history, hasLog }: Original, directory: string, random: () => number): Promise<string> {
  const registers = [...history.registers()];
  let harness: DiskHarness;
  try {
    // Counting the log's writes reads the table, and that is before the scrub.
    const inBackground = !hasLog && random() < 0.5;
    const isDeferred = !inBackground && random() < 0.5;
    harness = await (isDeferred ? openWithDailyCheck(directory, registers) : openScrubbed(directory, inBackground));
  } catch (error) {
    if (error instanceof DataDirectoryError) return "refused";
    throw error;
  }
  const { engine } = harness;
  const { failed, failedListings } = readAll(engine, registers);
  const isFound = engine.damage !== undefined;
  if (!isFound) expect({ failed, failedListings }).toEqual({ failed: [], failedListings: 0 });
  if (failed.length > 0) expect(engine.damage?.slots).toEqual(expect.arrayContaining(failed.map(([slot]) => slot)));
  const replaced = new Set([...failed.slice(0, 20), ...registers.filter(() => random() < 0.05)]);
  const after = registers.map((each): Register => (replaced.has(each) ? [each[0], each[1], REPLACEMENT] : each));
  await harness.settled(engine.append([...replaced].map(([slot, key]) => write(key, REPLACEMENT, slot))));
  const { isFrozen } = engine;
  if (!isFrozen) await harness.compact();
  if (!isFrozen) await engine.verify();
  const stillFailed = readAll(engine, after).failed;
  expect(stillFailed.filter(([, , record]) => record === REPLACEMENT)).toEqual([]);
  expect(harness.reported.failures).toEqual([]);
  if (!isFrozen) expect(engine.damage).toBeUndefined();
  const found = engine.damage?.slots ?? [];
  await harness.close();
  if (isFrozen) return await salvage(directory, after, { failed: stillFailed, found });
  return isFound ? "repaired by a write" : "harmless";
}

test(`${DAMAGES} random damages are found or harmless, and no answer is wrong`, sizedBy("DAMAGES"), async () => {
  const outcomes: Record<string, number> = {};
  for (let number = 0; number < DAMAGES; number++) {
    if (!original || number % DAMAGES_PER_HISTORY === 0) {
      await original?.harness.dispose();
      original = await writeHistory(SEED + Math.floor(number / DAMAGES_PER_HISTORY));
    }
    const random = seededRandom(SEED * 7_919 + number);
    const directory = await temporaryDirectory();
    directories.push(directory);
    cpSync(original.harness.directory, directory, { recursive: true });
    const what = `damage ${number} of seed ${SEED}: ${damageTable(directory, random, original.earlier)}`;
    const outcome = await tryDamage(original, directory, random).catch((error: Error) => {
      throw new Error(what, { cause: error });
    });
    outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
    await cleanUp();
  }
  console.log(`${DAMAGES} damages: ${JSON.stringify(outcomes)}`);
  expect(outcomes["refused"] ?? 0).toBeLessThan(3 + DAMAGES / 8);
});
