// What `./runtime follow` does when it starts and when it stops.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { startCluster } from "../../support/test-cluster.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { backupNames, HOUR_MS, put, restored } from "../backup/backup-folders.ts";

useOwnFolders();

test("only a follower that was accepted says that it follows the cluster", async () => {
  await using cluster = await startCluster();
  await (await cluster.connect(PATIENT)).put("apple", "red");
  const address = cluster.addresses.join();
  const follow = (...words: string[]) => startProgram("runtime", ["follow", ...words, "--connect", address], folder);
  const [refused, accepted] = [follow("--to", address), follow("backup")];
  expect(await refused.ended).toMatchObject({ code: 2, stdout: "", stderr: expect.stringContaining("an empty one") });
  expect((await accepted.ready).line).toMatch(/^following the cluster; writing to /);
  accepted.child.kill("SIGKILL");
  await accepted.ended;
});

test("a follower that is stopped after its first mark finishes the merge that was due", async () => {
  await using cluster = await startCluster();
  const backup = path.join(folder, "backup");
  const follow = async (to: string) => {
    const count = (): number => (fs.existsSync(to) ? backupNames(to).length : 0);
    const before = count();
    const words = ["follow", to, "--keep", "1h", "--connect", cluster.addresses.join()];
    const follower = startProgram("runtime", words, folder);
    await soon(() => expect(count()).not.toBe(before));
    follower.child.kill("SIGTERM");
    expect(await follower.ended).toMatchObject({ code: 0 });
  };
  await follow(path.join(folder, "first"));
  const { cursor = "" } = await restored(path.join(folder, "first"), Infinity);
  const sink = new FolderSink(backup, Infinity, expect.unreachable);
  await sink.open();
  await sink.begin();
  await sink.write(Array.from({ length: 100_000 }, (_, key) => put(`${key}`, "x")));
  for (const hours of [72, 48]) await sink.mark(cursor, hours * HOUR_MS);
  await sink.close();
  const [, oldest] = backupNames(backup);
  await follow(backup);
  expect(backupNames(backup)).not.toContain(oldest);
  expect((await restored(backup, Date.now() - HOUR_MS)).state?.size).toBe(100_000);
});
