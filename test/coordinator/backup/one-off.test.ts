// A backup that ends, and its restore into a new store, with a real cluster in this process.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { ClusterApplications } from "../../../coordinator/backup/applications.ts";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { OneOffBackup } from "../../../coordinator/backup/one-off.ts";
import * as directories from "../../../coordinator/cli/data-directories.ts";
import { openForCommand } from "../../../coordinator/embedded/for-command.ts";
import * as newStores from "../../../coordinator/embedded/restored-store.ts";
import { finderAt } from "../../../shared/client/connection/discovery.ts";
import type { LeaderFinder } from "../../../shared/client/connection/leader-finder.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import { PATIENT } from "../../support/patient.ts";
import { startCluster } from "../../support/test-cluster.ts";
import { data, folder, opened, useDataDirectories } from "../embedded/folders.ts";
import { runWords } from "../shell/run-shell.ts";
import { backupNames, put } from "./backup-folders.ts";

useDataDirectories();

const backups = (): string => path.join(folder, "backups");
const newSink = (): FolderSink => new FolderSink(backups(), Infinity, () => {});

function restore(...words: readonly string[]) {
  return runWords(["restore", backups(), ...words], {
    connect: () => expect.unreachable("it needs no cluster"),
    directories: () => Promise.resolve({ ...directories, ...newStores }),
  });
}

async function backUp(finder: LeaderFinder, sink = newSink()): Promise<void> {
  try {
    await new OneOffBackup(sink).run(finder, () => {});
  } finally {
    await sink.close();
  }
}

test("the backup of a cluster becomes a store, with its bytes, expiries and applications", async () => {
  await using cluster = await startCluster();
  const kv = await cluster.connect(PATIENT);
  await runWords(["app", "add", "shop"], { connect: () => openSession(cluster.addresses[0] ?? "", PATIENT) });
  await kv.put("bytes", new Uint8Array([1, 255]), { ttlMs: 3_600_000, consistency: "one" });
  const finder = finderAt(cluster.addresses, {});
  await backUp(finder);
  await finder.close();

  expect((await restore("--into", data, "--dry-run")).output).toContain("Would restore 1 key");
  expect(fs.existsSync(data)).toBe(false);
  fs.mkdirSync(path.join(data, "lost+found"), { recursive: true });
  expect(await restore("--into", data)).toMatchObject({ status: 0 });
  expect(fs.readdirSync(data).toSorted()).toEqual(["lost+found", "up"]);
  const store = await opened();
  const [original, copy] = [await kv.get("bytes"), await store.get("bytes")];
  expect([copy?.bytes, copy?.expiresAt]).toEqual([new Uint8Array([1, 255]), original?.expiresAt]);
  const applications = await ClusterApplications.of(store).read();
  expect(applications).toHaveLength(1);
  expect(applications).toEqual(await ClusterApplications.of(kv).read());
  expect((await restore("--into", data)).errors).toContain("has a store");
});

test("a restore that cannot succeed creates nothing", async () => {
  const sink = newSink();
  await sink.open();
  await sink.begin();
  await sink.write([put("small", "1"), put("large", "x".repeat(VALUE_BYTES_MAX_DEFAULT + 1))]);
  await sink.mark("1.1-7d3c");
  await sink.close();
  const refusals = {
    "restore into a cluster": [data],
    "does not take --prefix": [data, "--prefix", "small"],
    "does not go back so far": [data, "--at", "2001-01-01T00:00:00Z"],
    "has other files": [backups()],
    "is no directory": [path.join(backups(), ".gitignore")],
  };
  for (const [text, words] of Object.entries(refusals))
    expect(await restore("--into", ...words)).toMatchObject({
      status: 2,
      errors: expect.stringContaining(text) as unknown,
    });
  expect(fs.readdirSync(folder)).toEqual(["backups"]);
});

test("a backup that holds a store is named by LOCKED, and ends at the first error of its folder", async () => {
  const kv = await opened();
  await kv.put("apple", "1");
  await kv.close();
  const { finder, close } = await openForCommand(path.join(data, "up"), "backup");
  try {
    await expect(opened(data, { timeoutMs: 1 })).rejects.toThrow("`holdfast backup` (pid");
    const sink = Object.assign(newSink(), { write: () => Promise.reject(new Error("no space left")) });
    await expect(backUp(finder, sink)).rejects.toThrow("no space left");
    expect(backupNames(backups())).toEqual([]);
  } finally {
    await close();
  }
});
