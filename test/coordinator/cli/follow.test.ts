// What `./runtime follow` prints when it starts.
import { expect, test } from "vitest";
import { startCluster } from "../../../coordinator/testing/cluster.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";

useOwnFolders();

test("only a follower that was accepted says that it follows the cluster", async () => {
  await using cluster = await startCluster();
  await (await cluster.connect({ timeoutMs: 60_000 })).put("apple", "red");
  const address = cluster.addresses.join();
  const follow = (...words: string[]) => startProgram("runtime", ["follow", ...words, "--connect", address], folder);
  const [refused, accepted] = [follow("--to", address), follow("backup")];
  expect(await refused.ended).toMatchObject({ code: 2, stdout: "", stderr: expect.stringContaining("an empty one") });
  expect((await accepted.ready).line).toMatch(/^following the cluster; writing to /);
  accepted.child.kill("SIGKILL");
  await accepted.ended;
});
