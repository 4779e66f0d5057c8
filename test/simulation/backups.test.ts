// The real follower on virtual time, through failovers, outages and a snapshot that is put back.
import { expect, test } from "vitest";
import { Follower, type Sink } from "../../coordinator/backup/follower.ts";
import { OneOffBackup } from "../../coordinator/backup/one-off.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { CLIENT_INTERNALS } from "../../shared/client/connection/client-internals.ts";
import type { WatchedChange } from "../../shared/protocol/client-messages.ts";
import { SEED } from "../support/seed.ts";
import { withClient } from "./scripts/client-library.ts";
import { A, B, KEY, ScriptedCluster, writes } from "./scripts/script.ts";
import { sleep } from "./workloads/application.ts";

/** Like a folder, it drops what follows its last mark when it is opened. */
class MemorySink implements Sink {
  marked: Record<string, unknown> = {};
  #written: Record<string, unknown> = {};
  #cursor: string | undefined;

  async open(): Promise<string | undefined> {
    this.#written = { ...this.marked };
    return this.#cursor;
  }

  async followerName(suggestion: string): Promise<string> {
    return suggestion;
  }

  async begin(): Promise<void> {
    this.#written = {};
  }

  async write(changes: readonly WatchedChange[]): Promise<void> {
    for (const { key, value } of changes) this.#written[key] = value;
  }

  async mark(cursor: string): Promise<boolean> {
    this.marked = { ...this.#written };
    this.#cursor = cursor;
    return true;
  }

  async settle(): Promise<void> {}
  async close(): Promise<void> {}
}

const clusterOf = (members: number): ScriptedCluster => new ScriptedCluster(SEED, new Set(), { members });
const finderOf = (kv: KvClient) => CLIENT_INTERNALS.get(kv)!.finder;

async function backUp(kv: KvClient): Promise<unknown> {
  const sink = new MemorySink();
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
    cluster.delay(400, writes({ to: [A, B], key: "fresh" }));
    await kv.put("fresh", "1", { consistency: "one" });
    return await backUp(kv);
  });
  expect(saved).toEqual({ [KEY]: "old", fresh: "1" });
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
