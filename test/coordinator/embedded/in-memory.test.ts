// `open(":memory:")`: a private store that leaves no file behind.
import fs from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { openDiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import { folder, opened, textOf, useDataDirectories } from "./folders.ts";

useDataDirectories();
beforeEach(() => void vi.stubEnv("TMPDIR", folder));
afterEach(() => void vi.unstubAllEnvs());

test("each call gives a new store, and none has a file", async () => {
  const [first, second] = await Promise.all([opened(":memory:"), opened(":memory:")]);
  await first.atomic().put("a", "1").increment("count").commit();
  await first.stream("feed").add("hi");
  expect([await textOf(first, "a"), await textOf(second, "a")]).toEqual(["1", undefined]);
  expect(fs.readdirSync(folder)).toEqual([]);
  await first.close();
  expect(await textOf(await opened(":memory:"), "a")).toBeUndefined();
  expect(fs.existsSync(path.resolve(":memory:"))).toBe(false);
});

test("it cannot be shared", async () => {
  await expect(opened(":memory:", { shared: true })).rejects.toMatchObject({ code: "BAD_REQUEST" });
});

test("its table takes checkpoints, and passes a scrub, although its file has no name", async () => {
  const failed = vi.fn();
  const engine = await openDiskEngine({ directory: folder, isTemporary: true, events: { durable: () => {}, failed } });
  const value = "x".repeat(100_000);
  for (let round = 1; round <= 3; round++) {
    const record = { value, version: [1, round], expiresAt: 0, origin: [1, round], operation: "" } as const;
    engine.append([{ type: "write", slot: 0, key: `key ${round}`, record }]);
    await engine.checkpoint();
  }
  await engine.verify();
  expect(engine.tableSize?.tableUsedBytes).toBeGreaterThan(300_000);
  expect(engine.read(0, "key 1")?.value).toBe(value);
  expect(engine.damage).toBeUndefined();
  await engine.close();
  expect(failed).not.toHaveBeenCalled();
  expect(fs.readdirSync(folder)).toEqual([]);
});
