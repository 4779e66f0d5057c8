// Fills up a small disk, with the real table and log. The size of the disk is simulated: the test
// adds up the sizes of the real files, which must never exceed it.
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { SLOTS } from "../../../../shared/limits.ts";
import { type FileLayer, realFiles } from "../../../../storage-node/engine/wal/files.ts";
import { value, write } from "../../../contract/engine.ts";
import { until } from "../../../support/polling.ts";
import { seededRandom } from "../../../support/random.ts";
import { DiskHarness } from "../../../support/engine/harness.ts";

const DISK_BYTES = 24 * 1024 * 1024;

let harness: DiskHarness;
afterEach(() => harness.dispose());

const sizeOf = (folder: string): number =>
  readdirSync(folder, { recursive: true, encoding: "utf8" })
    .map((name) => statSync(join(folder, name), { throwIfNoEntry: false }))
    .reduce((sum, found) => sum + (found?.isFile() === true ? found.size : 0), 0);

function smallDisk(): { readonly files: FileLayer; mostBytes: number } {
  const disk = {
    mostBytes: 0,
    files: {
      ...realFiles,
      volumeBytes: () => Promise.resolve(DISK_BYTES),
      freeBytes: (directory: string) => {
        const used = sizeOf(directory);
        disk.mostBytes = Math.max(disk.mostBytes, used);
        return Promise.resolve(Math.max(0, DISK_BYTES - used));
      },
    },
  };
  return disk;
}

const slotOf = (key: number): number => (key * 7919) % SLOTS;

test.each([5_000, 100_000])(
  "with values of %d bytes, a full disk accepts deletes, and puts again after half of the values are deleted",
  async (size) => {
    const random = seededRandom(size);
    const disk = smallDisk();
    harness = await DiskHarness.open({ files: disk.files, limits: { spaceRetryMs: 10 } });
    const { engine } = harness;
    const text = "v".repeat(size);
    const live = new Set<number>();
    let version = 0;
    let next = 0;
    const put = async (key: number, data: string | null): Promise<void> => {
      const bytes = size + 100;
      await until("space", () => engine.accepts(bytes));
      const position = engine.append([write(`key ${key}`, value(++version, data), slotOf(key))]);
      if (version % 200 === 0 || size > 10_000) await harness.settled(position);
    };
    const isFull = async (): Promise<boolean> => {
      if (engine.admission !== "puts") await engine.checkpoint(); // the engine does this by itself, too, but later
      return engine.admission !== "puts";
    };
    /** Puts values until the disk is full, and returns how many there were. */
    const fill = async (): Promise<number> => {
      const before = live.size;
      while (!(await isFull())) {
        live.add(next);
        await put(next++, text);
      }
      return live.size - before;
    };
    const first = await fill();
    for (const key of [...live].filter(() => random() < 0.5)) {
      expect(engine.admission).not.toBe("nothing");
      await put(key, null);
      live.delete(key);
    }
    expect(await fill()).toBeGreaterThan(first / 4);
    expect(disk.mostBytes).toBeLessThan(DISK_BYTES);
    for (let key = 0; key < next; key += 10)
      expect(engine.read(slotOf(key), `key ${key}`)?.value ?? null).toBe(live.has(key) ? text : null);
    expect(harness.reported.failures).toEqual([]);
  },
);
