// The generator of full disks: it fills a small disk with values of random sizes, deletes some, and
// fills it again with other sizes. The table and the log are real. The size of the disk is
// simulated: the test adds up the sizes of the files, which must never exceed it.
//
// Deletes always work, puts resume afterwards, and the alert fires in time and clears.
// `DISKS=200` sets the number of disks.
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import type { WalRecord } from "../../../../storage-node/engine/engine.ts";
import { type FileLayer, realFiles } from "../../../../storage-node/engine/wal/files.ts";
import { DiskHistory } from "../../../support/engine/disk-history.ts";
import { DiskHarness } from "../../../support/engine/harness.ts";
import { LONG } from "../../../support/long.ts";
import { soon, until } from "../../../support/polling.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const DISKS = Number(process.env["DISKS"] ?? (LONG ? 5 : 2));
const MIB = 1024 * 1024;
const ROUNDS = 3;
/** That of `HoldfastDiskNearlyFull`. */
const ALERT_SHARE = 0.1;
/** Bytes of the writes that are in flight together. */
const BATCH_BYTES = 64 * 1024;
/** Smaller values take longer to fill the disk, and are not much larger than their tombstones. */
const VALUE_BYTES_MIN = 400;
const RESUMED_MS_MAX = 20_000;

const sizeOf = (folder: string): number =>
  readdirSync(folder, { recursive: true, encoding: "utf8" })
    .map((name) => statSync(join(folder, name), { throwIfNoEntry: false }))
    .reduce((sum, found) => sum + (found?.isFile() === true ? found.size : 0), 0);

class SmallDisk {
  readonly history: DiskHistory;
  readonly bytes: number;
  /** The numbers of the keys that have a value, the oldest first. */
  live: number[] = [];
  mostBytes = 0;
  harness!: DiskHarness;
  #next = 0;

  constructor(seed: number) {
    this.history = new DiskHistory(seededRandom(seed));
    this.bytes = (12 + this.history.below(8)) * MIB;
  }

  async open(): Promise<void> {
    const files: FileLayer = {
      ...realFiles,
      volumeBytes: () => Promise.resolve(this.bytes),
      freeBytes: (directory) => {
        const used = sizeOf(directory);
        this.mostBytes = Math.max(this.mostBytes, used);
        return Promise.resolve(Math.max(0, this.bytes - used));
      },
    };
    this.harness = await DiskHarness.open({ files, limits: { spaceRetryMs: 10, filesCheckMs: 10 } });
  }

  get isAlerting(): boolean {
    return (this.harness.engine.writableBytes ?? Infinity) < ALERT_SHARE * this.bytes;
  }

  /** Puts values until one is refused, or until they have so many bytes. */
  async fill(size: () => number, bytesMax: number): Promise<void> {
    const { engine } = this.harness;
    for (let stored = 0; stored < bytesMax;) {
      const batch: WalRecord[] = [];
      for (const end = stored + BATCH_BYTES; stored < end;) {
        const bytes = size();
        const admission = engine.admissionOf("v".repeat(bytes));
        expect(admission).not.toBe("nothing");
        if (admission !== "puts") return await this.history.apply(this.harness, batch);
        this.live.push(this.#next);
        batch.push(this.history.write(this.#next++, bytes));
        stored += bytes + 100;
      }
      await this.history.apply(this.harness, batch);
    }
  }

  /** Deletes keys, and purges their tombstones, as the leader does later. */
  async delete(isDeleted: (place: number, count: number) => boolean): Promise<void> {
    const deleted = new Set(this.live.filter((_, place) => isDeleted(place, this.live.length)));
    this.live = this.live.filter((number) => !deleted.has(number));
    const slots = new Set([...deleted].map((number) => this.history.register(number).slot));
    for (const numbers = [...deleted]; numbers.length > 0;) {
      expect(this.harness.engine.admissionOf(null)).not.toBe("nothing");
      await this.history.apply(
        this.harness,
        numbers.splice(-200).map((number) => this.history.write(number, null)),
      );
    }
    await this.history.apply(
      this.harness,
      [...slots].map((slot) => this.history.purge(slot)),
    );
    await this.harness.purged();
  }
}

let disk: SmallDisk;
afterEach(() => disk.harness.dispose());

function randomSizes({ history, bytes }: SmallDisk): { readonly max: number; readonly size: () => number } {
  const upTo = (max: number): number => Math.floor(VALUE_BYTES_MIN * (max / VALUE_BYTES_MIN) ** history.random());
  const max = upTo(bytes / 64);
  return { max, size: history.random() < 0.5 ? () => max : () => upTo(max) };
}

function randomDeletes({ history }: SmallDisk): (place: number, count: number) => boolean {
  const patterns = [
    (): boolean => history.random() < 0.6,
    (place: number): boolean => place % 3 > 0,
    (place: number, count: number): boolean => place < 0.6 * count,
    (place: number, count: number): boolean => place >= 0.4 * count,
  ];
  return patterns[history.below(patterns.length)]!;
}

/** Scattered deletes of the smallest values on 13 MiB, which take nearly the whole reserve. */
const TIGHTEST_SEED = 264_244_579;
const SEEDS = [...Array.from({ length: DISKS }, (_, number) => SEED + number), TIGHTEST_SEED];

test.each(SEEDS)("a full disk accepts deletes, and puts afterwards (seed %d)", async (seed) => {
  disk = new SmallDisk(seed);
  await disk.open();
  const { engine } = disk.harness;
  const resumes = (bytes: number): Promise<unknown> =>
    until(`puts of ${bytes} bytes`, () => engine.admissionOf("v".repeat(bytes)) === "puts", RESUMED_MS_MAX);
  let largest = 0;
  for (let round = 1; round <= ROUNDS; round++) {
    const { max, size } = randomSizes(disk);
    largest = Math.max(largest, max);
    const isFilled = round === ROUNDS || disk.history.random() < 0.6;
    await disk.fill(size, isFilled ? Infinity : 0.3 * disk.bytes);
    if (isFilled)
      await soon(() => expect(disk.isAlerting || engine.admissionOf("v".repeat(max)) === "puts").toBe(true), 1_000);
    await disk.delete(randomDeletes(disk));
    // Larger values need adjacent pages, which scattered deletes may not give them.
    await resumes(round === 1 ? size() : VALUE_BYTES_MIN);
    if (round === 1) await until("the alert to clear", () => !disk.isAlerting, RESUMED_MS_MAX);
  }
  const wrong = [...disk.history.registers()].filter(
    ([slot, key, { value }]) => engine.read(slot, key)?.value !== value,
  );
  expect(wrong.map(([, key]) => key)).toEqual([]);
  await disk.delete(() => true);
  await resumes(largest);
  await until("the alert to clear", () => !disk.isAlerting, RESUMED_MS_MAX);
  await disk.fill(() => largest, 0.2 * disk.bytes);
  await engine.verify();
  expect(engine.damage).toBeUndefined();
  expect(disk.mostBytes).toBeLessThan(disk.bytes);
  expect(disk.harness.reported.failures).toEqual([]);
});
