// The real follower on virtual time, through failovers, outages and a snapshot that is put back.
import { expect, test } from "vitest";
import { Follower } from "../../coordinator/backup/follower.ts";
import { OneOffBackup } from "../../coordinator/backup/one-off.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { SEED } from "../support/seed.ts";
import { CLIENT, withClient } from "./scripts/client-library.ts";
import { cutOffLeader } from "./scripts/pubsub.ts";
import { A, B, C, FIRST, KEY, ScriptedCluster, SECOND, sentBy, writes } from "./scripts/script.ts";
import { sleep } from "./workloads/application.ts";
import { finderOf, MemorySink } from "./workloads/memory-sink.ts";

const clusterOf = (members: number): ScriptedCluster => new ScriptedCluster(SEED, new Set(), { members });

async function backUp(kv: KvClient, sink = new MemorySink()): Promise<unknown> {
  await new OneOffBackup(sink).run(finderOf(kv), () => {});
  return sink.marked;
}

test("W12: a follower drops a lost change that no cursor has followed", async () => {
  const cluster = clusterOf(1);
  const { world } = cluster;
  const sink = new MemorySink();
  await withClient(cluster, async (kv) => {
    const stopping = new AbortController();
    const following = new Follower(finderOf(kv), sink, "test", () => {}).run(stopping.signal);
    await sleep(2_000);
    const snapshot = cluster.node(A).disk.copy();
    const deliver = cluster.drop(({ message }) => "cursor" in message);
    await kv.put("lost", "1");
    await sleep(100);
    world.crashCoordinator();
    world.crashNode(A);
    deliver();
    cluster.node(A).disk = snapshot;
    world.startNode(A);
    world.startCoordinator();
    await sleep(10_000);
    await kv.put("later", "1");
    await sleep(2_000);
    stopping.abort();
    await following;
  });
  expect(sink.marked).toEqual({ [KEY]: "old", later: "1" });
});

test("a one-off backup waits for a confirmed write that only one replica has", async () => {
  const cluster = clusterOf(3);
  const saved = await withClient(cluster, async (kv) => {
    cluster.delay(1_500, writes({ to: [A, B], key: "fresh" }));
    await kv.put("fresh", "1", { consistency: "one" });
    cluster.drop(sentBy(C)); // a listing that includes C would find the key
    return await backUp(kv);
  });
  expect(saved).toEqual({ [KEY]: "old", fresh: "1" });
});

test("a one-off backup does not end with the mark of a deposed leader", async () => {
  const cluster = new ScriptedCluster(SEED, new Set(), { electionTimeoutMs: 10_000 });
  const { world } = cluster;
  const sink = new MemorySink();
  cluster.must({ op: "addapp", app: "shop" });
  cluster.startStandby();
  await withClient(cluster, async (kv) => {
    // The old leader misses the election. It can still list keys, because no batch raises a fence.
    const ends = [
      cluster.drop(({ from, message }) => from === FIRST && message["op"] === "heartbeat"),
      cluster.drop(({ from, to, message }) => from === SECOND && (to === FIRST || to === CLIENT || "ops" in message)),
    ];
    cutOffLeader(world);
    while (world.leader?.process.name !== SECOND) await sleep(100);
    const revoke = { op: "revoketoken", app: "shop", name: "1" };
    expect(await new Promise((resolve) => world.request(revoke, resolve, SECOND))).toMatchObject({ status: "ok" });
    world.network.heal();
    await sleep(2_000); // its lease has long run out
    const backup = backUp(kv, sink);
    await sleep(2_000);
    expect(sink.applications, "the old leader's mark").toMatchObject([{ tokens: [{ name: "1" }] }]);
    for (const end of ends) end();
    await backup;
  });
  expect(sink.applications).toMatchObject([{ name: "shop", tokens: [] }]);
});

test.each([
  [30_000, { [KEY]: "old" }],
  [Infinity, "NO_LEADER"],
])("a one-off backup ends if the leader is gone for %d ms", async (outageMs, expected) => {
  const cluster = clusterOf(3);
  const { world } = cluster;
  const result = await withClient(
    cluster,
    (kv) => {
      world.crashCoordinator();
      if (outageMs < Infinity) world.timers.after(outageMs, () => world.startCoordinator());
      return backUp(kv).catch(({ code }: { code: string }) => code);
    },
    70_000,
  );
  expect(result).toEqual(expected);
});
