// `follow` as a process in a cluster with applications.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { startCluster } from "../../support/test-cluster.ts";
import { addApp, operatorOf } from "../../coordinator/redis/apps/shared-port.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";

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
