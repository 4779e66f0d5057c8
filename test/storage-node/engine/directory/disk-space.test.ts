// How the engine distinguishes a full disk from a failing one, and detects freed space.
import { constants } from "node:os";
import { afterEach, describe, expect, test } from "vitest";
import { DiskSpace, type SpaceOptions, type TableSpace } from "../../../../storage-node/engine/directory/disk-space.ts";
import { SimulatedFiles } from "../../../support/engine/files.ts";

const spaces: DiskSpace[] = [];

const EMPTY: TableSpace = { free: 0, slack: 0, growth: Infinity, pageSize: 200, runs: () => [] };

function spaceOn(files: SimulatedFiles, messages: string[] = [], more: Partial<SpaceOptions> = {}): DiskSpace {
  const space = new DiskSpace({
    files,
    directory: "/data",
    freeBytesMin: 100,
    retryMs: 1,
    log: (message) => messages.push(message),
    table: () => EMPTY,
    bytesNeeded: () => 0,
    whileFull: () => {},
    ...more,
  });
  spaces.push(space);
  return space;
}

afterEach(() => {
  for (const space of spaces.splice(0)) space.close();
});

function failure(code: string | number): Error {
  return Object.assign(new Error("failed"), { code });
}

describe("disk space", () => {
  test.each(["ENOSPC", "EDQUOT", constants.errno.ENOSPC])("%s always means that the disk is full", async (code) => {
    expect(await spaceOn(new SimulatedFiles(1)).isCauseOf(failure(code), 1)).toBe(true);
  });

  test("EIO of the table means a full disk if the transaction may not have fitted, and else a failing one", async () => {
    const files = new SimulatedFiles(1);
    const space = spaceOn(files);
    files.free = 999;
    expect(await space.isCauseOf(failure(constants.errno.EIO), 1000)).toBe(true);
    files.free = 1000;
    expect(await space.isCauseOf(failure(constants.errno.EIO), 1000)).toBe(false);
    expect(await space.isCauseOf(failure("EROFS"), 2000)).toBe(false);
    expect(await space.isCauseOf(new Error("anything"), 2000)).toBe(false);
  });

  test("writes are accepted again when both the log and the table can be written, and each change is logged once", () => {
    const messages: string[] = [];
    const space = spaceOn(new SimulatedFiles(1), messages);
    space.diskWasFull("log");
    space.diskWasFull("table");
    space.diskWasFull("log");
    space.writeSucceeded("log");
    expect(space.admission).toBe("nothing");
    space.writeSucceeded("table");
    expect(space.admission).toBe("puts");
    expect(messages).toEqual([expect.stringContaining("the disk is full"), expect.stringContaining("space again")]);
  });

  test("the log of two checkpoints fits on the disk, however many pages of the table are free", async () => {
    const files = new SimulatedFiles(1);
    const space = spaceOn(files, [], { table: () => ({ ...EMPTY, free: 1e9 }) });
    for (const free of [60, 100, 200, 299, 799, 800]) {
      files.free = free;
      await space.check();
      expect(2.25 * 100 * space.checkpointScale).toBeLessThan(free - 25);
    }
    expect(space.checkpointScale).toBe(1);
  });

  test("the engine checks a nearly full disk again and again", async () => {
    const files = new SimulatedFiles(1);
    const space = spaceOn(files);
    const seen = async (free: number): Promise<unknown> => {
      const before = space.admission;
      files.free = free;
      while (space.admission === before) await new Promise((resolve) => setTimeout(resolve, 1));
      return space.admission;
    };
    files.free = 100;
    await space.check();
    expect(space.admission).toBe("puts");
    expect(await seen(99)).toBe("deletes");
    expect(await seen(37)).toBe("nothing");
    expect(await seen(38)).toBe("deletes");
    expect(await seen(125)).toBe("puts");
  });

  test.each([
    { free: 90, table: { free: 30 }, admission: "puts", why: "the free pages of the table count" },
    { free: 80, table: { slack: 30 }, admission: "puts", why: "small values fit into pages that are half empty" },
    { free: 70, table: { slack: 1_000 }, admission: "deletes", why: "that has already cost a part of the reserve" },
    {
      free: 40,
      table: { free: 1_000, runs: () => [2, 2, 1] },
      size: 400,
      admission: "deletes",
      why: "a large value needs free pages next to each other",
    },
    { free: 40, table: { free: 1_000, runs: () => [3, 2] }, size: 400, admission: "puts", why: "it finds them" },
    {
      free: 1_000,
      table: { growth: 99 },
      admission: "deletes",
      why: "the process has no addresses for a larger table",
    },
    { free: 110, owed: 20, admission: "deletes", why: "the memtable will need space in the table" },
    { free: 90, owed: -20, admission: "puts", why: "a checkpoint will delete a part of the log" },
  ])(
    "with $free free bytes the node accepts $admission: $why",
    async ({ free, table, size = 0, owed = 0, admission }) => {
      const files = new SimulatedFiles(1);
      files.free = free;
      const space = spaceOn(files, [], { table: () => ({ ...EMPTY, ...table }), bytesNeeded: () => owed });
      await space.check();
      expect(space.admissionOf(size)).toBe(admission);
    },
  );

  test("checkpoints get smaller as the disk fills up", async () => {
    const files = new SimulatedFiles(1);
    const space = spaceOn(files);
    const shares: number[] = [];
    for (files.free of [1_200, 650, 0]) {
      await space.check();
      shares.push(space.checkpointScale);
    }
    expect(shares).toEqual([1, 1 / 2, 1 / 32]);
  });

  test("waiting for space ends when there is enough, or when the engine closes", async () => {
    const files = new SimulatedFiles(1);
    const space = spaceOn(files);
    files.free = 0;
    let ended = false;
    const waiting = space.waitFor(10).then(() => (ended = true));
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect(ended).toBe(false);
    files.free = 10;
    await waiting;
    files.free = 0;
    const second = space.waitFor(10);
    space.close();
    await second;
  });
});
