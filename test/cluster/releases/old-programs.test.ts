// The client libraries, Redis ports and followers of every release work with today's servers.
// upgrade.test.ts has their shells, and clients/bullmq-kills.test.ts their workers.
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import type { TestCluster } from "../../../coordinator/testing/cluster.ts";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { addApp, operatorOf } from "../../coordinator/redis/apps/shared-port.ts";
import { ask } from "../../coordinator/redis/talk.ts";
import { runWords } from "../../coordinator/shell/run-shell.ts";
import { variants } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { killProcess, startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { buildRelease, clientOf, hasReleases, RELEASES } from "../../support/processes/release.ts";
import { startCluster } from "../../support/test-cluster.ts";

const WITH_REDIS = Object.values(RELEASES).slice(1);
const WITH_FOLLOWER = Object.values(RELEASES).slice(3);
const withHistory = test.skipIf(!hasReleases());

/** For the tests that do not depend on other keys. */
let cluster: TestCluster;

useOwnFolders();
beforeAll(async () => void (cluster = await startCluster()));
afterAll(() => cluster.close());

const run = (commit: string, ...args: string[]) => startProgram("runtime", args, folder, [], buildRelease(commit));

withHistory("clients of earlier releases find partitioned keys", async () => {
  const libraries = await Promise.all(Object.values(RELEASES).map((commit) => clientOf(buildRelease(commit))));
  const clients = await Promise.all([{ connect }, ...libraries].map((one) => one.connect(cluster.addresses, PATIENT)));
  const large = "large ".repeat(10_000);
  for (const [number, writer] of clients.entries()) {
    const keys = Array.from({ length: 20 }, (_, index) => `list:${index % 4}~${number}:${index}`);
    await Promise.all(keys.map((key) => writer.put(key, key)));
    await writer.put(`large~${number}`, large);
    for (const reader of clients)
      for (const consistency of ["quorum", "one"] as const) {
        const found = await Promise.all(keys.map((key) => reader.get(key, { consistency })));
        expect(found.map((entry) => entry?.text())).toEqual(keys);
        expect((await reader.get(`large~${number}`, { consistency }))?.text() === large).toBe(true);
      }
  }
  await Promise.all(clients.map((client) => client.close()));
});

withHistory("a1b35d9 restores and imports a backup that this version has written", async () => {
  await using empty = await startCluster();
  const kv = await empty.connect(PATIENT);
  const backup = path.join(folder, "backup");
  const sink = new FolderSink(backup, Infinity, () => {});
  await sink.open();
  await sink.begin();
  for (const key of ["full", "incremental"]) {
    await sink.write([{ key, value: "1", version: "" }]);
    await sink.mark("1.1-5f0c2a91");
  }
  await sink.close();

  const succeed = async (...args: string[]): Promise<void> =>
    expect(await run(RELEASES.fourth, ...args, "--connect", empty.addresses.join()).ended).toMatchObject({ code: 0 });
  await succeed("restore", backup, "--at", new Date(Date.now() + 1_000).toISOString());
  expect(await kv.delete("full")).toMatchObject({ found: true });
  expect((await kv.get("incremental"))?.text()).toBe("1");
  await succeed("import", path.join(backup, fs.readdirSync(backup).find((name) => name.includes("whole")) ?? ""));
  expect((await kv.get("full"))?.text()).toBe("1");
});

withHistory.each(WITH_REDIS)("the Redis port of %s reads and writes", async (commit) => {
  const kv = await cluster.connect(PATIENT);
  await kv.put("apple", commit);
  await kv.delete("a");
  const port = await freePort();
  await run(commit, "redis", "--port", String(port), "--no-http", "--connect", cluster.addresses.join()).ready;
  const replies = await ask(port, "GET apple", "MSET a 1 b 2", "MULTI", "INCR a", "DEL b", "EXEC", "MGET a b");
  expect([...replies.slice(0, 2), ...replies.slice(5)]).toEqual([commit, "+OK", [2, 1], ["2", null]]);
  expect((await kv.get("a"))?.text()).toBe("2");
});

withHistory.each(variants(WITH_FOLLOWER.slice(-1), WITH_FOLLOWER, WITH_FOLLOWER.length))(
  "the follower of %s writes a backup that is restored",
  async (commit) => {
    await using first = await startCluster();
    await using second = await startCluster();
    const [source, target] = [await first.connect(PATIENT), await second.connect(PATIENT)];
    const backup = path.join(folder, "backup");
    await source.put("before", "1");
    const follower = run(commit, "follow", backup, "--connect", first.addresses.join());
    await soon(() => expect(follower.said()).toContain("the copy is whole"));
    await source.put("after", "2");
    await soon(async () => {
      await runWords(["restore", backup, "--at", "now"], { connect: () => operatorOf(second) });
      expect([(await target.get("before"))?.text(), (await target.get("after"))?.text()]).toEqual(["1", "2"]);
    });
    await killProcess(follower, "SIGTERM");
  },
);

withHistory("a switchover ends the follower of 3b11b5fd", () =>
  switchOver(
    (args) => run(RELEASES.fifth, ...args),
    (args) => startProgram("runtime", args, folder),
  ),
);

withHistory("the switchover of 3b11b5fd ends a follower", () =>
  switchOver(
    (args) => startProgram("runtime", args, folder),
    (args) => run(RELEASES.fifth, ...args),
  ),
);

type Start = (args: string[]) => ReturnType<typeof startProgram>;

async function switchOver(startFollower: Start, startSwitchover: Start): Promise<void> {
  await using first = await startCluster();
  await using second = await startCluster();
  const [source, target] = [await first.connect(PATIENT), await second.connect(PATIENT)];
  const clusters = ["--connect", first.addresses.join(), "--to", second.addresses.join()];
  await source.put("apple", "red");
  const follower = startFollower(["follow", ...clusters]);
  await soon(async () => expect((await target.get("apple"))?.text()).toBe("red"));
  const { stdout } = await startSwitchover(["switchover", "--json", ...clusters]).ended;
  expect(JSON.parse(stdout)).toMatchObject({ status: "ok", followerEnded: true });
  expect(await follower.ended).toMatchObject({ code: 0 });
  expect((await target.scanPage()).keys).toEqual(["apple"]);
}

withHistory("a client without applications is refused with their token, whose prefix it would not add", async () => {
  await using operator = await operatorOf(cluster);
  const old = await clientOf(buildRelease(RELEASES.fourth));
  await expect(old.connect(cluster.addresses, { token: await addApp(operator, "shop") })).rejects.toThrow(
    "this client is too old for an application's token",
  );
});

withHistory("the locks of 538131d1, whose waiters do not queue, exclude ours", async () => {
  await using older = await (await clientOf(buildRelease(RELEASES.sixth))).connect(cluster.addresses, PATIENT);
  const newer = await cluster.connect(PATIENT);
  for (const [holder, other] of [
    [older, newer],
    [newer, older],
  ] as const) {
    const lock = await holder.lock("job", { ttlMs: 60_000 });
    await expect(other.lock("job", { waitMs: 50 })).rejects.toMatchObject({ code: "LOCKED" });
    const waiting = other.lock("job", { waitMs: 60_000 });
    await lock.release();
    await (await waiting).release();
  }
});

withHistory("S2: the writers of 538131d1, which number their messages, share a stream with ours", async () => {
  const old = await clientOf(buildRelease(RELEASES.sixth));
  const writers = await Promise.all(
    [old.connect, old.connect, connect, connect].map((to) => to(cluster.addresses, PATIENT)),
  );
  const added = writers.map(() => new Map<number, string>());
  // None starves, so each one can stay busy until all have had their share.
  const write = async (kv: KvClient, writer: number): Promise<void> => {
    await using client = kv;
    const own = added[writer] as Map<number, string>;
    while (added.some(({ size }) => size < 10)) {
      const text = `${writer}/${own.size}`;
      own.set((await client.stream("feed").add(text)).id, text);
    }
  };
  await Promise.all(writers.map(write));
  const expected = added.flatMap((own) => [...own]).toSorted(([one], [other]) => one - other);
  for (const to of [old.connect, connect]) {
    await using kv = await to(cluster.addresses, PATIENT);
    const read = [];
    for await (const { id, value } of kv.stream("feed").read({ after: 0, wait: false })) read.push([id, value]);
    expect(read).toEqual(expected);
  }
});
