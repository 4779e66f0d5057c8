// How the space on a file system is counted.
import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { expect, onTestFinished, test, vi } from "vitest";
import { EngineCounters } from "../../../../storage-node/engine/engine.ts";
import { fragmentBytes, realFiles } from "../../../../storage-node/engine/wal/files.ts";
import { nodeMetricsText } from "../../../../storage-node/metrics.ts";
import { DiskHarness } from "../../../support/engine/harness.ts";
import { until } from "../../../support/polling.ts";

test("blocks are counted in fragments, as a new version of Node.js reports them", async () => {
  expect(await fragmentBytes(tmpdir(), { bsize: 1024 ** 2, frsize: 4096 })).toBe(4096);
});

test.runIf(process.platform === "linux")(
  "an older version of Node.js asks the system if blocks seem large",
  async () => {
    const usual = await fragmentBytes(tmpdir(), { bsize: 4096 });
    expect(await fragmentBytes(tmpdir(), { bsize: 256 * usual })).toBe(usual);
  },
);

test("the free space is a part of the volume, and the metrics say the same", async () => {
  const bytes = await realFiles.volumeBytes(tmpdir());
  expect(await realFiles.freeBytes(tmpdir())).toBeLessThanOrEqual(bytes);
  expect(await nodeMetricsText(tmpdir(), {}, new EngineCounters())).toContain(`kv_disk_size_bytes ${bytes}\n`);
});

/** An empty file system, as Bun 1.3.11 reports it: numbers are cut to 32 bits, bigints are not. */
function pretendBlocks(count: number): void {
  const spy = vi.spyOn(fs, "statfs").mockImplementation((_, options) => {
    const [bsize, blocks] = [4096, count].map((one) => (options?.bigint === true ? BigInt(one) : one | 0));
    return Promise.resolve({ bsize, blocks, bavail: blocks } as never);
  });
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
}

test.each([2 ** 31, 2 ** 32, 2 ** 32 + 1])("%d blocks are counted right on Bun", async (count) => {
  pretendBlocks(count);
  expect(await realFiles.freeBytes(tmpdir())).toBe(4096 * count);
  expect(await realFiles.volumeBytes(tmpdir())).toBe(4096 * count);
});

test("a file system that reports no size takes puts, and has no figures", async () => {
  pretendBlocks(0);
  let checks = 0;
  const files = { ...realFiles, freeBytes: (path: string) => realFiles.freeBytes(path).finally(() => checks++) };
  const harness = await DiskHarness.open({ files, limits: { filesCheckMs: 1 } });
  onTestFinished(() => harness.dispose());
  await until("some checks of the space", () => checks > 10);
  const { admission, diskFreeBytes, writableBytes } = harness.engine;
  expect([admission, diskFreeBytes, writableBytes]).toEqual(["puts", undefined, undefined]);
  expect(await nodeMetricsText(tmpdir(), {}, new EngineCounters())).not.toMatch(/^kv_disk_\w+_bytes /m);
});
