// When the scrub runs, and that it finds nothing in an intact table. What it finds in a damaged one
// is in random-damage.slow.test.ts.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { SLOTS } from "../../../../shared/limits.ts";
import type { EngineLimits } from "../../../../storage-node/engine/engine.ts";
import { value, write } from "../../../contract/engine.ts";
import { DiskHistory } from "../../../support/engine/disk-history.ts";
import { DiskHarness, SMALL_LIMITS } from "../../../support/engine/harness.ts";
import { randomRecord } from "../../../support/engine/model.ts";
import { flipBitIn, zeroPageOf } from "../../../support/engine/table-damage.ts";
import { LONG } from "../../../support/long.ts";
import { until } from "../../../support/polling.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";
import { TableCheck } from "../../../../storage-node/engine/table/check.ts";
import { Table } from "../../../../storage-node/engine/table/table.ts";
import { GuardedTable } from "../../../../storage-node/engine/table/guarded-table.ts";

const DAY_MS = 86_400_000;
const PASSES = Number(process.env["PASSES"] ?? (LONG ? 20 : 2));
const LARGE = { checkedAtStartBytesMax: 0 };

let harness: DiskHarness;
afterEach(() => harness.dispose());

const savedFile = (): string => join(harness.directory, "table", "scrub");
const saved = (): Record<string, number> => JSON.parse(readFileSync(savedFile(), "utf8")) as Record<string, number>;

/** A closed engine with one value in each of the slots 100 and 4000, which was just scrubbed. */
async function scrubbed(limits: Partial<EngineLimits> = {}): Promise<void> {
  harness = await DiskHarness.open({ limits: { ...SMALL_LIMITS, ...limits } });
  await harness.settled(
    harness.engine.append([write("a", value(1, "early"), 100), write("b", value(2, "later"), 4_000)]),
  );
  await harness.compact();
  await harness.engine.verify();
  await harness.close();
}

function letPass(days: number): void {
  const { startedAt = 0, finishedAt = 0, ...rest } = saved();
  const times = { startedAt: startedAt - days * DAY_MS, finishedAt: finishedAt - days * DAY_MS };
  writeFileSync(savedFile(), JSON.stringify({ ...rest, ...times }));
}

test("a start checks a small table, unless a scrub has finished within a day", async () => {
  await scrubbed();
  flipBitIn(harness.directory, "later");
  await harness.reopen();
  expect(harness.engine.damage).toBeUndefined();
  await harness.close();
  letPass(1.1);
  await harness.reopen();
  expect(harness.engine.damage).toMatchObject({ slots: [4_000], text: 'the key "b" fails its checksum' });
});

test("during the daily check, LMDB reads a slot only after its check, also after a takeover", async () => {
  await scrubbed();
  await harness.reopen();
  const records = [write("brief", { ...value(3), expiresAt: 5 }, 100), write("gone", value(4, null), 100)];
  await harness.settled(harness.engine.append(records));
  await harness.compact();
  await harness.close();
  letPass(1.1);
  const { directory } = harness;
  const reads = (["body", "page", "keys", "indexPage"] as const).map((name) => vi.spyOn(Table.prototype, name));
  onTestFinished(() => void vi.restoreAllMocks());
  for (const isTakeover of [false, true]) {
    harness = await DiskHarness.open({ directory, mayDeferCheck: true, isTakeover });
    expect(harness.engine.list(100, undefined, 9).map(({ key }) => key)).toEqual(["a", "brief", "gone"]);
    for (const read of reads) expect(read).not.toHaveBeenCalled();
    expect(harness.engine.expired(100, 9, 9).map(({ key }) => key)).toEqual(["brief"]);
    expect(reads.map(({ mock }) => mock.calls.length > 0)).toEqual([true, false, false, false]);
    vi.clearAllMocks();
    await harness.crash();
  }
  await harness.reopen();
  await harness.settled(harness.engine.append([{ type: "purge", slot: 100, upTo: [1, 4] }]));
  await harness.purged();
  await harness.compact();
  expect(harness.engine.read(100, "gone")).toBeUndefined();
  expect(reads[0]).toHaveBeenCalled();
});

test("a key whose name is damaged does not look absent while the daily check is on its way", async () => {
  await scrubbed();
  await harness.reopen();
  await harness.settled(harness.engine.append([write("the only key", value(3), 3_000)]));
  await harness.compact();
  await harness.close();
  letPass(1.1);
  flipBitIn(harness.directory, "the only key");
  harness = await DiskHarness.open({ directory: harness.directory, mayDeferCheck: true });
  expect(harness.engine.damage).toBeUndefined();
  expect(() => harness.engine.read(3_000, "the only key")).toThrow(expect.objectContaining({ code: "DAMAGED" }));
});

test("the background scrub resumes after a restart, and covers everything within a week", async () => {
  await scrubbed(LARGE);
  letPass(0.3);
  await harness.reopen();
  await until("the slots that are due", () => (saved()["slot"] ?? 0) >= 200);
  await harness.close();
  expect(saved()["slot"]).toBeLessThan(300);
  flipBitIn(harness.directory, "early");
  letPass(0.3);
  await harness.reopen();
  await until("the next ones", () => (saved()["slot"] ?? 0) >= 400);
  expect(harness.engine.damage).toBeUndefined();
  await harness.close();
  flipBitIn(harness.directory, "later");
  letPass(6);
  await harness.reopen();
  await until("the end", () => Date.now() - (harness.engine.scrubbedAt ?? 0) < DAY_MS);
  expect(new Set(harness.engine.damage?.slots)).toEqual(new Set([100, 4_000]));
});

test("a read that meets damage names the key, and starts a scrub", async () => {
  await scrubbed(LARGE);
  for (const text of ["early", "later"]) flipBitIn(harness.directory, text);
  await harness.reopen();
  expect(() => harness.engine.read(100, "a")).toThrow('the key "a" is damaged');
  await until("the other key", () => harness.engine.damage?.slots.length === 2);
  expect(harness.reported.failures).toEqual([]);
});

test("a damaged state record is replaced from its copy", async () => {
  await scrubbed();
  flipBitIn(harness.directory, '"applied');
  await harness.reopen();
  expect(harness.engine.read(100, "a")?.value).toBe("early");
  await harness.compact();
  await harness.engine.verify();
  expect(harness.engine.damage).toBeUndefined();
});

const startsFile = (): string => join(harness.directory, "table", "starts");
const passEnded = (): Promise<boolean> => until("the pass", () => harness.engine.scrubbedSlots === SLOTS);

/** A start whose process is killed, so that its record stays. @returns whether it began a check */
async function killedRun(): Promise<boolean> {
  await harness.reopen();
  const [record, isChecking] = [readFileSync(startsFile()), harness.engine.scrubbedSlots < SLOTS];
  await harness.crash();
  writeFileSync(startsFile(), record);
  return isChecking;
}

test("after two crashes, LMDB stays away from a large table until it is checked, over several runs", async () => {
  await scrubbed(LARGE);
  zeroPageOf(harness.directory, "later");
  expect([await killedRun(), await killedRun(), await killedRun()]).toEqual([false, false, true]);
  await harness.reopen();
  await harness.close();
  await harness.reopen();
  expect(() => harness.engine.list(4_000, undefined, 10)).toThrow("damaged on disk");
  await passEnded();
  expect(harness.engine.isFrozen).toBe(true);
});

test("an intact table is checked once after two kills, and then takes checkpoints", async () => {
  await scrubbed({ ...LARGE, spaceRetryMs: 10 });
  await killedRun();
  await killedRun();
  await harness.reopen();
  expect(harness.engine.read(100, "a")?.value).toBe("early");
  await harness.compact();
  await passEnded();
  await harness.close();
  expect(existsSync(startsFile())).toBe(false);
});

/** Lets no pass get beyond this slot. */
function holdPassAt(held: number): void {
  const check = Reflect.get(TableCheck.prototype, "slot");
  vi.spyOn(TableCheck.prototype, "slot").mockImplementation(function* (this: TableCheck, slot, cursor) {
    if (slot === held) for (;;) yield;
    return yield* check.call(this, slot, cursor);
  });
  onTestFinished(() => void vi.restoreAllMocks());
}

test("after two kills, LMDB reads the slots that this run has checked, and no others", async () => {
  await scrubbed(LARGE);
  await killedRun();
  await killedRun();
  holdPassAt(200);
  const reads = (["body", "page"] as const).map((name) => vi.spyOn(Table.prototype, name));
  for (const checkedNow of [[100], []]) {
    await harness.reopen();
    const { engine } = harness;
    await until("the first slots", () => engine.scrubbedSlots === 200);
    vi.clearAllMocks();
    expect([engine.read(100, "a")?.value, engine.read(4_000, "b")?.value]).toEqual(["early", "later"]);
    expect([100, 4_000].flatMap((slot) => engine.list(slot, undefined, 1)).map(({ key }) => key)).toEqual(["a", "b"]);
    for (const { mock } of reads) expect(mock.calls.map(([slot]) => slot)).toEqual(checkedNow);
    await harness.crash();
  }
});

test.each([false, true])(
  "listing a checked slot leads LMDB into no damaged neighbour (reverse: %s)",
  async (reverse) => {
    const slots = Array.from({ length: 100 }, (_, slot) => 2 * slot);
    harness = await DiskHarness.open();
    const records = slots.map((slot) => write("key", value(1, `in slot ${slot}.`.padEnd(800)), slot));
    await harness.settled(harness.engine.append(records));
    await harness.compact();
    await harness.close();
    zeroPageOf(harness.directory, "in slot 100.");
    harness = await DiskHarness.open({ directory: harness.directory, mayDeferCheck: true });
    const page = vi.spyOn(Table.prototype, "page");
    onTestFinished(() => page.mockRestore());
    expect(() => {
      for (const slot of reverse ? slots.toReversed() : slots) {
        expect(harness.engine.read(slot, "key")).toBeDefined();
        expect(harness.engine.scan(slot, { from: "", reverse, leavesOut: [0, 0] }, 9).entries).toHaveLength(1);
      }
    }).toThrow("damaged on disk");
    expect(new Set(page.mock.results.map(({ type }) => type))).toEqual(new Set(["return"]));
  },
);

test("an engine can be abandoned while a checkpoint waits for its frozen table", async () => {
  await scrubbed({ ...LARGE, spaceRetryMs: 10 });
  zeroPageOf(harness.directory, "later");
  await harness.reopen();
  const { engine } = harness;
  await engine.verify();
  const commit = vi.spyOn(GuardedTable.prototype, "commit");
  onTestFinished(() => commit.mockRestore());
  const checkpoint = engine.checkpoint();
  await until("a retry of the checkpoint", () => commit.mock.calls.length > 1);
  // A loop of retries without pauses would block the process, and so the test's timeout.
  commit.mockClear().mockRejectedValue(new Error("the engine is closing"));
  await Promise.all([engine.abandon(), checkpoint]);
  expect(commit).not.toHaveBeenCalled();
});

test("damage to the stored findings neither invents nor hides any", async () => {
  await scrubbed(LARGE);
  flipBitIn(harness.directory, "later");
  await harness.reopen();
  await harness.engine.verify();
  await harness.close();
  writeFileSync(savedFile(), readFileSync(savedFile(), "utf8").replace('"slot":4000', '"slot":4001'));
  await harness.reopen();
  await passEnded();
  expect(harness.engine.damage?.slots).toEqual([4_000]);
});

test("a scrub beside checkpoints, purges and wipes finds no damage", async () => {
  const history = new DiskHistory(seededRandom(SEED));
  harness = await DiskHarness.open();
  const { engine } = harness;
  let number = 0;
  for (let pass = 0; pass < PASSES; pass++) {
    engine.scrub();
    while (engine.scrubbedSlots < SLOTS) {
      const size = history.random() < 0.3 ? null : history.size(20_000);
      const writes = Array.from({ length: 10 }, () => history.write(history.below(2_000), size));
      await history.apply(harness, [...writes, randomRecord(history.random, ++number)]);
    }
    expect(engine.damage).toBeUndefined();
  }
  expect(harness.messages).toEqual([]);
});
