// How the space on a file system is counted.
import { tmpdir } from "node:os";
import { expect, test } from "vitest";
import { EngineCounters } from "../../../../storage-node/engine/engine.ts";
import { fragmentBytes, realFiles } from "../../../../storage-node/engine/wal/files.ts";
import { nodeMetricsText } from "../../../../storage-node/metrics.ts";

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
