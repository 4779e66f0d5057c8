// What the engine does if the disk is full, fails or hangs (N10).
import { copyFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { NotOnDiskError, SimulatedFiles } from "../../support/engine/files.ts";
import { DiskHarness, SMALL_LIMITS } from "../../support/engine/harness.ts";
import { value, write } from "../../contract/engine.ts";
import { failIfStuck, type FileLayer, realFiles, StuckError } from "../../../storage-node/engine/wal/files.ts";
import { until } from "../../support/polling.ts";

const open: DiskHarness[] = [];

async function harnessOf(files: SimulatedFiles, limits: object = {}): Promise<DiskHarness> {
  const harness = await DiskHarness.open({ files, limits: { ...SMALL_LIMITS, spaceRetryMs: 10, ...limits } });
  open.push(harness);
  return harness;
}

afterEach(async () => {
  for (const harness of open.splice(0)) await harness.dispose();
});

test("on a full disk, puts are refused while reads and fences continue, and the engine recovers by itself", async () => {
  const files = new SimulatedFiles(1);
  const harness = await harnessOf(files);
  const { engine } = harness;
  await harness.settled(engine.append([write("apple", value(1))]));
  files.free = 0;
  // The next segment exists already. The engine notices the full disk when it creates the one after
  // it.
  for (let n = 2; engine.admission === "puts"; n++)
    await harness.settled(engine.append([write("pear", value(n, "x".repeat(1000)))]));
  expect(engine.admission).toBe("nothing");
  expect(engine.read(7, "apple")).toEqual(value(1));
  await harness.settled(engine.append([{ type: "fence", group: 0, epoch: 3 }]));
  expect(harness.messages.join()).toMatch(/all writes are refused/);
  files.free = 2 ** 30;
  await until("puts to resume", () => engine.admission === "puts");
  await harness.settled(engine.append([write("fig", value(9))]));
  await harness.close();
  await harness.reopen();
  expect(harness.engine.recovered.fence).toBe(3);
  expect(harness.engine.read(7, "fig")).toEqual(value(9));
  expect(harness.reported.failures).toEqual([]);
});

test("on a full disk, half of the last segment is for the writes that the leader has to finish", async () => {
  const files = new SimulatedFiles(1);
  const harness = await harnessOf(files);
  const { engine } = harness;
  let n = 0;
  const append = () => harness.settled(engine.append([write("pear", value(++n, "x".repeat(100)))]));
  await append();
  files.free = 0;
  while (engine.admission === "puts") await append();
  expect(engine.fitsInReserve(200)).toBe(true);
  while (engine.fitsInReserve(200)) await append();
  await harness.settled(engine.append([{ type: "fence", group: 0, epoch: 3 }]));
  files.free = 2 ** 30;
  await until("the reserve", () => engine.fitsInReserve(200));
});

test("a node that waits for space can be stopped, and says that it has lost nothing", async () => {
  const files = new SimulatedFiles(1);
  const harness = await harnessOf(files);
  files.free = 0;
  const large = value(1, "x".repeat(2 * SMALL_LIMITS.segmentBytesMax));
  harness.engine.append([write("apple", large)]);
  harness.engine.append([write("pear", value(2))]);
  await until("a full disk", () => harness.engine.admission === "nothing");
  await expect(harness.close()).rejects.toThrow("2 records were on disk; none of them was acknowledged");
  expect(harness.reported.failures).toEqual([]);
});

test("puts never use the reserve, and deletes leave the last quarter of it for fences and votes", async () => {
  const files = new SimulatedFiles(2);
  files.free = 10_000_000;
  const harness = await harnessOf(files, { freeBytesMin: 5_000_000 });
  expect(harness.engine.admission).toBe("puts");
  files.free = 4_000_000;
  await harness.engine.checkpoint();
  await until("deletes to resume", () => harness.engine.admission === "deletes");
  files.free = 1_000_000;
  await until("a full disk", () => harness.engine.admission === "nothing");
  await harness.settled(harness.engine.append([{ type: "fence", group: 0, epoch: 1 }]));
  files.free = 10_000_000;
  await until("puts to resume", () => harness.engine.admission === "puts");
});

test("a node that starts on a full disk still has its fence, and can raise it", async () => {
  const files = new SimulatedFiles(1);
  const harness = await harnessOf(files, { freeBytesMin: 16 * 1024 });
  await harness.settled(harness.engine.append([{ type: "fence", group: 0, epoch: 1 }]));
  await until("a second log", () => files.paths().filter((name) => name.includes("/log-")).length === 2);
  files.free = 0;
  for (let epoch = 2; epoch <= 4; epoch++) {
    await harness.crash();
    await harness.reopen();
    expect(harness.engine.recovered.fence).toBe(epoch - 1);
    await harness.settled(harness.engine.append([{ type: "fence", group: 0, epoch }]));
  }
});

test("an append that finds the disk full waits for space, and does not fail", async () => {
  const files = new SimulatedFiles(3);
  const harness = await harnessOf(files);
  let refusals = 0;
  files.before = (operation, name) => {
    if (operation !== "write" || !name.endsWith("log-0000000001") || refusals >= 3) return undefined;
    refusals++;
    return Object.assign(new Error("no space"), { code: "ENOSPC" });
  };
  await harness.settled(harness.engine.append([write("apple", value(1))]));
  expect(refusals).toBe(3);
  expect(harness.engine.read(7, "apple")).toEqual(value(1));
  expect(harness.reported.failures).toEqual([]);
});

test.each(["EIO", "EROFS"])(
  "N10: %s on the log stops the engine, which reports it once and acknowledges nothing any more",
  async (code) => {
    const files = new SimulatedFiles(4);
    const harness = await harnessOf(files);
    await harness.settled(harness.engine.append([write("apple", value(1))]));
    files.before = (operation) => (operation === "write" ? Object.assign(new Error(code), { code }) : undefined);
    harness.engine.append([write("pear", value(2))]);
    expect(await harness.reported.failure()).toMatchObject({ code });
    files.before = undefined;
    harness.engine.append([write("fig", value(3))]);
    await new Promise((resolve) => setTimeout(resolve, 50));
    expect(harness.durable).toBe(1);
    expect(harness.reported.failures).toHaveLength(1);
    expect(harness.engine.accepts(1)).toBe(false);
    expect(harness.engine.read(7, "pear")).toBeUndefined();
  },
);

test("N10: a write that failed, and that the next start still reads, survives a power cut after that", async () => {
  let files = new SimulatedFiles(6);
  const harness = await harnessOf(files);
  const { directory } = harness;
  await harness.settled(harness.engine.append([write("apple", value(1))]));
  const current = "preparing-log-0000000001"; // its name when it was opened
  files.before = (operation, name) =>
    operation === "write" && name === current ? new NotOnDiskError("the disk has failed") : undefined;
  harness.engine.append([write("pear", value(2))]);
  await harness.reported.failure();
  files = files.killed();
  await harness.crash();
  for (const next of [() => files.cut(), () => files.cut()]) {
    const restarted = await DiskHarness.open({ directory, files });
    expect(restarted.engine.read(7, "pear")).toEqual(value(2));
    files = next();
    await restarted.crash();
  }
});

test("N10: the header of the table is on the disk before a start deletes what the log has of it", async () => {
  const steps: string[] = [];
  const files: FileLayer = {
    ...realFiles,
    async open(path, options) {
      const file = await realFiles.open(path, options);
      const write = (bytes: Uint8Array, offset: number): Promise<void> => {
        steps.push(`write ${basename(path)} at ${offset}`);
        return file.write(bytes, offset);
      };
      return { write, writeBlocking: (...of) => file.writeBlocking(...of), close: () => file.close() };
    },
    remove(path) {
      steps.push(`remove ${basename(path)}`);
      return realFiles.remove(path);
    },
  };
  const harness = await DiskHarness.open({ files });
  open.push(harness);
  await harness.settled(harness.engine.append([write("apple", value(1))]));
  const log = join(harness.directory, "log-0000000001");
  await copyFile(log, `${log}-copy`);
  await harness.engine.checkpoint();
  await harness.close();
  await copyFile(`${log}-copy`, log);
  steps.length = 0;
  await harness.reopen();
  expect(steps.slice(0, 2)).toEqual(["write data.mdb at 0", "remove log-0000000001"]);
});

test("N10: a write that never ends stops the engine", async () => {
  const files = new SimulatedFiles(5);
  const harness = await harnessOf(files, { stuckMs: 200 });
  files.stuck = (operation, name) => operation === "write" && name.endsWith("log-0000000001");
  harness.engine.append([write("apple", value(1))]);
  expect(await harness.reported.failure()).toBeInstanceOf(StuckError);
});

test("N10: time in which the whole process was stopped does not count as a write that hangs", async () => {
  const block = new Int32Array(new SharedArrayBuffer(4));
  let settle: ((value: string) => void) | undefined;
  const guarded = failIfStuck("a write", new Promise<string>((resolve) => (settle = resolve)), 400);
  await new Promise((resolve) => setTimeout(resolve, 20));
  Atomics.wait(block, 0, 0, 600);
  setImmediate(() => settle?.("written"));
  await expect(guarded).resolves.toBe("written");
});

test("a crash after any transaction of a checkpoint loses nothing, and all slot summaries are right", async () => {
  const steps = 12;
  for (let step = 1; step <= steps; step++) {
    let commits = -1; // the first commit creates the table
    let copied: string | undefined;
    let release: (() => void) | undefined;
    const harness: DiskHarness = await DiskHarness.open({
      tableCommitted: async () => {
        if (++commits !== step) return;
        copied = join(harness.directory, "copied.mdb");
        await copyFile(join(harness.directory, "table", "data.mdb"), copied);
        await new Promise<void>((resolve) => (release = resolve));
      },
    });
    open.push(harness);
    for (let n = 1; n <= 60; n++)
      harness.engine.append([write(`key ${n}`, value(n, n % 5 ? `value ${n}` : null), 7 + (n % 3))]);
    harness.engine.append([
      { type: "role", slots: [8], role: "incoming", stamp: [1, 1], wipe: true },
      write("new", value(99), 8),
    ]);
    await harness.settled(62);
    const before = [7, 8, 9].map((slot) => harness.engine.summary(slot));
    let over = false; // stays false while tableCommitted holds the checkpoint
    void harness.engine.checkpoint().then(() => (over = true));
    await until("the copy", () => copied !== undefined || over);
    if (!copied) {
      expect(step, "the checkpoint has several transactions").toBeGreaterThan(4);
      break;
    }
    const second = await DiskHarness.open();
    open.push(second);
    await second.crash();
    await copyFile(copied, join(second.directory, "table", "data.mdb"));
    for (const name of ["log-0000000001", "log-0000000002"])
      await copyFile(join(harness.directory, name), join(second.directory, name));
    await second.reopen();
    expect(
      [7, 8, 9].map((slot) => second.engine.summary(slot)),
      `step ${step}`,
    ).toEqual(before);
    expect(second.engine.read(8, "key 1"), `step ${step}`).toBeUndefined();
    await second.engine.checkpoint();
    expect(
      [7, 8, 9].map((slot) => second.engine.summary(slot)),
      `step ${step}, again`,
    ).toEqual(before);
    expect(second.engine.list(8, undefined, 10).map(({ key }) => key)).toEqual(["new"]);
    release?.();
  }
});
