// The epoch in which the store of `restore --into` begins.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { BLOCK_BYTES } from "../../../coordinator/backup/folder/verify-file.ts";
import * as directories from "../../../coordinator/cli/data-directories.ts";
import { EPOCH_MARGIN as RECOVERY_EPOCH_MARGIN } from "../../../coordinator/core/election/recovery.ts";
import * as newStores from "../../../coordinator/embedded/restored-store.ts";
import { EPOCH_JUMP_MAX, EPOCH_MAX } from "../../../shared/limits.ts";
import { parsePair } from "../../../shared/model/record.ts";
import { PATIENT } from "../../support/patient.ts";
import { startCluster } from "../../support/test-cluster.ts";
import { data, folder, opened, useDataDirectories } from "../embedded/folders.ts";
import { operatorOf } from "../redis/apps/shared-port.ts";
import { runWords } from "../shell/run-shell.ts";
import { backupNames, put } from "./backup-folders.ts";

useDataDirectories();

const backups = (): string => path.join(folder, "backups");
const files = (): string[] => backupNames(backups()).map((name) => path.join(backups(), name));
const firstTime = (): string => /"at":"(.*?)"/.exec(fs.readFileSync(files()[0]!, "utf8"))![1]!;
const fileWith = (text: string): string => files().find((file) => fs.readFileSync(file).includes(text))!;

/** Each chain has a mark for each of its epochs. */
async function writeChains(...chains: readonly (readonly number[])[]): Promise<void> {
  const sink = new FolderSink(backups(), Infinity, () => {});
  await sink.open();
  for (const epochs of chains) {
    await sink.begin();
    for (const epoch of epochs) {
      await sink.write([put("page", `of epoch ${epoch}`)]);
      await sink.mark(`${epoch}.1-7d3c`);
    }
  }
  await sink.close();
}

function restore(...words: readonly string[]): ReturnType<typeof runWords> {
  return runWords(["restore", backups(), "--into", data, ...words], {
    connect: () => expect.unreachable("it needs no cluster"),
    directories: () => Promise.resolve({ ...directories, ...newStores }),
  });
}

/** @returns the restored value, and the epoch of its new version */
async function restoredPage(...words: readonly string[]): Promise<unknown> {
  fs.rmSync(data, { recursive: true, force: true });
  expect(await restore(...words)).toMatchObject({ status: 0 });
  await using kv = await opened();
  const page = await kv.get("page");
  return [page?.text(), parsePair(page?.version ?? "")?.[0]];
}

test("each restore of a folder begins 1,200 epochs above its highest, whatever --at says", async () => {
  await writeChains([3, 9], [20, 5_000]);
  expect(await restoredPage()).toEqual(["of epoch 5000", 6_200]);
  expect(await restoredPage("--at", firstTime())).toEqual(["of epoch 3", 6_200]);
});

test("a restored store begins above a cluster that was recovered after its last backup", async () => {
  await writeChains([7]);
  const [, epoch] = (await restoredPage()) as [string, number];
  expect(epoch).toBeGreaterThan(7 + RECOVERY_EPOCH_MARGIN);
});

test.each([0, BLOCK_BYTES - 40, 3 * BLOCK_BYTES])(
  "a chain from before a rollback counts, with %d bytes behind its last mark",
  async (bytes) => {
    await writeChains([3, 5_000], [4]);
    fs.appendFileSync(fileWith("of epoch 5000"), Buffer.alloc(bytes));
    expect(await restoredPage()).toEqual(["of epoch 4", 6_200]);
  },
);

test("marks behind damage count, and unreadable files of other chains stop nothing", async () => {
  await writeChains([3, 9, 5_000]);
  const [at, damaged] = [firstTime(), fileWith("of epoch 9")];
  fs.writeFileSync(damaged, fs.readFileSync(damaged, "utf8").replace("of epoch 9", "of epoch 8"));
  fs.mkdirSync(path.join(backups(), "2020-01-01T00-00-00.000Z-whole.ndjson"));
  fs.writeFileSync(path.join(backups(), "2020-01-01T00-00-00.000Z-changes.ndjson"), "");
  expect((await restore()).errors).toContain(`--at ${at}`);
  expect(await restoredPage("--at", at)).toEqual(["of epoch 3", 6_200]);
});

test("N2: the limit on a jump of the epoch does not apply", async () => {
  await writeChains([2 * EPOCH_JUMP_MAX]);
  expect(await restoredPage()).toContain(2 * EPOCH_JUMP_MAX + 1_200);
});

test("a folder that leaves no epochs is refused before the first write", async () => {
  await writeChains([EPOCH_MAX - 1_200]);
  expect(await restore()).toMatchObject({ status: 2, errors: expect.stringContaining("too high") as unknown });
  expect(fs.existsSync(data)).toBe(false);
});

test("without --into, a new cluster keeps its own epoch", async () => {
  await writeChains([5_000]);
  await using cluster = await startCluster();
  const kv = await cluster.connect(PATIENT);
  await runWords(["restore", backups(), "--at", "now"], { connect: () => operatorOf(cluster) });
  expect((await kv.get("page"))?.version).toMatch(/^1\./);
});
