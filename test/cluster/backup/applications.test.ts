// `follow` as a process in a cluster with applications, and an earlier release on its folder.
import { execFile } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { APPLICATIONS_FILE } from "../../../coordinator/backup/folder/file-writer.ts";
import { stateAt } from "../../../coordinator/backup/folder/point-in-time.ts";
import { startCluster } from "../../support/test-cluster.ts";
import { backupNames } from "../../coordinator/backup/backup-folders.ts";
import { addApp, operatorOf } from "../../coordinator/redis/apps/shared-port.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { buildRelease, hasReleases, RELEASES } from "../../support/processes/release.ts";

useOwnFolders();

test("an application's token can neither follow nor be the target of a copy", async () => {
  await using cluster = await startCluster();
  await using operator = await operatorOf(cluster);
  fs.writeFileSync(path.join(folder, "token"), await addApp(operator, "blog"), { mode: 0o600 });
  const address = cluster.addresses.join();
  for (const words of [
    ["follow", "backup", "--token-file", "token"],
    ["switchover", "--to", address, "--to-token-file", "token"],
  ])
    expect(await startProgram("runtime", [...words, "--connect", address], folder).ended).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("which an application's token cannot"),
    });
  expect(fs.readdirSync(folder)).toEqual(["token"]);
});

if (LONG)
  test.skipIf(!hasReleases())("a1b35d9 restores and imports a folder that has applications", async () => {
    await using cluster = await startCluster();
    await using operator = await operatorOf(cluster);
    const kv = await cluster.connect(PATIENT);
    const [address, backup] = [cluster.addresses.join(), path.join(folder, "backup")];
    await addApp(operator, "shop");
    await kv.put("shop/apple", "red");
    const follow = startProgram("runtime", ["follow", backup, "--connect", address], folder);
    await soon(() => expect(fs.existsSync(path.join(backup, APPLICATIONS_FILE))).toBe(true));
    await addApp(operator, "blog");
    await soon(async () =>
      expect((await (await stateAt(backup, Infinity, 0)).applications())?.applications).toHaveLength(2),
    );
    follow.child.kill();
    await follow.ended;
    const old = (...words: string[]): Promise<unknown> =>
      promisify(execFile)(path.join(buildRelease(RELEASES.fourth), "runtime"), [...words, "--connect", address], {
        cwd: folder,
      });
    const imports = backupNames(backup)
      .toReversed()
      .map((name) => ["import", path.join(backup, name)]);
    for (const commands of [[["restore", backup, "--at", new Date(Date.now() + 1_000).toISOString()]], imports]) {
      await kv.delete("shop/apple");
      for (const words of commands) await old(...words);
      expect([(await kv.get("shop/apple"))?.text(), await kv.count()]).toEqual(["red", { estimate: 1 }]);
    }
  });
