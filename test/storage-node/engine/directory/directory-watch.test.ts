// A node whose files are deleted or replaced while it runs must stop acknowledging writes.
import { copyFile, cp, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { LostFilesError } from "../../../../storage-node/engine/directory/directory-watch.ts";
import { type FileLayer, realFiles } from "../../../../storage-node/engine/wal/files.ts";
import { value, write } from "../../../contract/engine.ts";
import { DiskHarness } from "../../../support/engine/harness.ts";
import { until } from "../../../support/polling.ts";

const LOG = "log-0000000001";
/** With retries, because the engine may just be creating the next file of its log. */
const DELETE = { recursive: true, maxRetries: 10 } as const;

let harness: DiskHarness;
const lookUp: FileLayer["identity"] = (path) => realFiles.identity(path);
let identity = lookUp;
/** Resolves when the engine has checked its current log segment again. */
let nextCheck: () => Promise<void>;

beforeEach(async () => {
  const waiting: (() => void)[] = [];
  nextCheck = () => new Promise((resolve) => waiting.push(resolve));
  identity = lookUp;
  const files: FileLayer = {
    ...realFiles,
    async identity(path) {
      const found = await identity(path).finally(
        () => path.endsWith(LOG) && waiting.splice(0).forEach((wake) => wake()),
      );
      return found;
    },
  };
  harness = await DiskHarness.open({ files });
  await harness.settled(harness.engine.append([write("apple", value(1))]));
  await nextCheck();
});

afterEach(() => harness.dispose());

async function replaceDirectory(directory: string): Promise<void> {
  // The engine may rename the next file of its log meanwhile.
  await cp(directory, `${directory}-copy`, { recursive: true, filter: (path) => !/\.sock$|preparing-/.test(path) });
  await rm(directory, DELETE);
  await rename(`${directory}-copy`, directory);
}

async function replaceFile(path: string): Promise<void> {
  await copyFile(path, `${path}-copy`);
  await rename(`${path}-copy`, path);
}

test.each([
  ["the directory is deleted", "", (path: string) => rm(path, DELETE)],
  ["the directory is replaced by a copy", "", replaceDirectory],
  ["the table is deleted", "table/data.mdb", rm],
  ["the table is replaced by a copy", "table/data.mdb", replaceFile],
  ["the log is replaced by a copy", LOG, replaceFile],
])("N10: the engine fails and refuses writes if %s", async (_case, name, damage) => {
  const path = join(harness.directory, name);
  await damage(path);
  const failure = await harness.reported.failure();
  expect(failure).toBeInstanceOf(LostFilesError);
  expect(failure.message).toMatch(/engine-.* was deleted, moved or replaced while the node was running/);
  expect(harness.engine.accepts(1)).toBe(false);
});

test("a deleted log is saved from memory, and `close` waits for that", async () => {
  await rm(join(harness.directory, LOG));
  await until("the finding", () => harness.messages.join().includes(`${LOG} was deleted`));
  await harness.settled(harness.engine.append([write("pear", value(2), 1)]));
  const { position } = harness.engine;
  await harness.close();
  await harness.reopen();
  expect([harness.engine.position, harness.engine.read(1, "pear")]).toEqual([position, value(2)]);
  expect(harness.reported.failures).toEqual([]);
});

test("an engine whose directory was deleted does not close as if all was well", async () => {
  await rm(harness.directory, DELETE);
  await expect(harness.engine.close()).rejects.toThrow(LostFilesError);
});

test("a disk that reports errors or hangs does not count as deleted", async () => {
  identity = () => Promise.reject(Object.assign(new Error("stale"), { code: "ESTALE" }));
  await nextCheck();
  await nextCheck();
  identity = lookUp;
  await nextCheck();
  await nextCheck();
  identity = () => new Promise(() => undefined);
  await harness.settled(harness.engine.append([write("pear", value(2))]));
  await harness.close();
  expect(harness.reported.failures).toEqual([]);
});
