// The Redis ports and followers of every release work with today's servers. upgrade.test.ts has
// their client libraries and shells, and clients/bullmq-kills.test.ts their workers.
import path from "node:path";
import { expect, test } from "vitest";
import { startCluster } from "../../../coordinator/testing/cluster.ts";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { addApp, operatorOf } from "../../coordinator/redis/apps/shared-port.ts";
import { ask } from "../../coordinator/redis/talk.ts";
import { variants } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { killProcess, startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { buildRelease, clientOf, hasReleases, RELEASES } from "../../support/processes/release.ts";

const WITH_REDIS = Object.values(RELEASES).slice(1);
const WITH_FOLLOWER = Object.values(RELEASES).slice(3);
const withHistory = test.skipIf(!hasReleases());

useOwnFolders();

const run = (commit: string, ...args: string[]) => startProgram("runtime", args, folder, [], buildRelease(commit));

withHistory.each(WITH_REDIS)("the Redis port of %s reads and writes", async (commit) => {
  await using cluster = await startCluster();
  const kv = await cluster.connect(PATIENT);
  await kv.put("apple", "red");
  const port = await freePort();
  await run(commit, "redis", "--port", String(port), "--no-http", "--connect", cluster.addresses.join()).ready;
  const replies = await ask(port, "GET apple", "MSET a 1 b 2", "MULTI", "INCR a", "DEL b", "EXEC", "MGET a b");
  expect([...replies.slice(0, 2), ...replies.slice(5)]).toEqual(["red", "+OK", [2, 1], ["2", null]]);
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
      await startProgram("runtime", ["restore", backup, "--at", "now", "--connect", second.addresses.join()], folder)
        .ended;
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
  await using cluster = await startCluster();
  await using operator = await operatorOf(cluster);
  const old = await clientOf(buildRelease(RELEASES.fourth));
  await expect(old.connect(cluster.addresses, { token: await addApp(operator, "shop") })).rejects.toThrow(
    "this client is too old for an application's token",
  );
});

withHistory("the locks of 538131d1, whose waiters do not queue, exclude ours", async () => {
  await using cluster = await startCluster();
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
  await using cluster = await startCluster();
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
