// Work that outlasts tombstones ends right, while its own keys are deleted and purged (N9, W14).
//
// Time is scaled: tombstones last for five seconds, and small, slow pages stand for a large store.
import { afterEach, describe, expect, test } from "vitest";
import { FOLLOW_KEY } from "../../coordinator/backup/checkpoint.ts";
import { ClusterSink } from "../../coordinator/backup/cluster-sink.ts";
import { Follower, type Sink } from "../../coordinator/backup/follower.ts";
import { OneOffBackup } from "../../coordinator/backup/one-off.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { ChangeFeed } from "../../shared/client/watches/change-feed.ts";
import { LONG } from "../support/long.ts";
import { SEED } from "../support/seed.ts";
import { toArray } from "../support/to-array.ts";
import { garbageIn } from "./checkers/garbage.ts";
import { simulateThresholds } from "./mutants/switches.ts";
import { constantId } from "./mutants/thresholds.ts";
import { withClient } from "./scripts/client-library.ts";
import { C, ScriptedCluster, step } from "./scripts/script.ts";
import { sleep } from "./workloads/application.ts";
import { instanceOf } from "./workloads/collections/releases.ts";
import { libraryClient } from "./workloads/library-client.ts";
import { finderOf, MemorySink } from "./workloads/memory-sink.ts";
import { Process } from "./world/process.ts";
import { between, chance } from "./world/random.ts";

/** The leader takes a purge of the last few seconds for lost copies, and resets its watchers (W4). */
const GRACE_MS = 5_000;
const IDS = Array.from({ length: 120 }, (_, index) => `order:${index}`);
const SEEDS = Array.from({ length: LONG ? 20 : 2 }, (_, index) => SEED + index);

interface Scene {
  readonly cluster: ScriptedCluster;
  readonly kv: KvClient;
  /** Deletes random ids until the work ends. @returns those that are left, in order */
  readonly whileDeleting: (
    work: () => Promise<unknown>,
    remove?: (id: string) => Promise<unknown>,
  ) => Promise<string[]>;
}

afterEach(() => simulateThresholds());

/** Afterwards the purge has to catch up. */
async function play(seed: number, use: (scene: Scene) => Promise<void>): Promise<void> {
  simulateThresholds({
    [constantId("shared/limits.ts", "PAGE_KEYS_UNDER_LOAD")]: 1,
    [constantId("shared/limits.ts", "MOVE_KEYS_MAX")]: 20,
    [constantId("shared/limits.ts", "FIRST_MOVE_KEYS_MAX")]: 20,
    [constantId("shared/client/collections/store/walk.ts", "PAGE_KEYS")]: 2,
  });
  const cluster = new ScriptedCluster(seed, new Set(), {
    members: 1 + (seed % 2),
    slots: 64,
    collectAfterMs: GRACE_MS,
  });
  const { world } = cluster;
  for (const key of IDS) cluster.put("paid", { key });
  const scene = (kv: KvClient): Scene => ({
    cluster,
    kv,
    async whileDeleting(work, remove = (id) => kv.delete(id)) {
      const left = IDS.toSorted();
      const startedAt = world.timers.now;
      const speedUps = [
        cluster.delay(between(world.random, 150, 300), step("list")),
        cluster.delay(4_000, step("pull")),
      ];
      const working = work().then(() => true);
      while (!(await Promise.race([working, sleep(700)]))) {
        expect(left.length, "the work has not ended").toBeGreaterThan(0);
        await remove(left.splice(between(world.random, 0, left.length - 1), 1)[0]!);
      }
      for (const speedUp of speedUps) speedUp();
      expect(world.timers.now - startedAt).toBeGreaterThan(3 * GRACE_MS);
      return left;
    },
  });
  await withClient(cluster, (kv) => use(scene(kv)), 300_000);
  world.runFor(10 * GRACE_MS);
  expect(garbageIn(world)).toEqual(new Set());
}

function ordersIn(keys: Iterable<string>): string[] {
  return [...keys].filter((key) => key.startsWith("order:")).toSorted();
}

/** Counts the listings of all keys that the leader begins from now on. */
function countResets(cluster: ScriptedCluster): () => number {
  let resets = 0;
  cluster.drop(({ message }) => ((resets += Number(message["reset"] === true)), false));
  return () => resets;
}

/** Follows until the last delete has its mark. */
async function follow({ cluster, kv, whileDeleting }: Scene, sink: Sink): Promise<string[]> {
  const resets = countResets(cluster);
  const stopping = new AbortController();
  const follower = new Follower(finderOf(kv), sink, "test", () => {});
  const following = follower.run(stopping.signal);
  try {
    const left = await whileDeleting(async () => {
      while (!follower.progress.isWhole) await sleep(100);
    });
    await sleep(2_000);
    expect(resets()).toBe(1);
    return left;
  } finally {
    stopping.abort();
    await following;
  }
}

describe.each(SEEDS)("seed %i", (seed) => {
  test("a backup ends with its first listing, and the next one continues it", () =>
    play(seed, async ({ cluster, kv, whileDeleting }) => {
      const resets = countResets(cluster);
      const sink = new MemorySink();
      const backUp = (): Promise<void> => new OneOffBackup(sink).run(finderOf(kv), () => {});
      const left = await whileDeleting(backUp);
      await backUp();
      expect([ordersIn(Object.keys(sink.marked)), resets()]).toEqual([left, 1]);
    }));

  test("a backup of many changes needs no full one", () =>
    play(seed, async ({ cluster, kv, whileDeleting }) => {
      const sink = new MemorySink();
      const backUp = (): Promise<void> => new OneOffBackup(sink).run(finderOf(kv), () => {});
      await backUp();
      const resets = countResets(cluster);
      await Promise.all(IDS.map((key) => kv.put(key, "shipped")));
      const left = await whileDeleting(backUp);
      await backUp();
      expect([ordersIn(Object.keys(sink.marked)), resets()]).toEqual([left, 0]);
    }));

  test("follow gets its first mark", () =>
    play(seed, async (scene) => {
      const sink = new MemorySink();
      const left = await follow(scene, sink);
      expect(ordersIn(Object.keys(sink.marked))).toEqual(left);
    }));

  test("follow --to fills the other cluster", () =>
    play(seed, async (scene) => {
      const { world } = new ScriptedCluster(seed + 1, new Set(), { members: 1, slots: 64 });
      const clock = setInterval(() => world.runFor(5), 5);
      await using target = libraryClient(world, new Process("follower", world.timers), 10_000);
      const left = await follow(scene, new ClusterSink(target, () => {}));
      expect(ordersIn(await toArray(target.scan()))).toEqual(left);
      expect((await target.get(FOLLOW_KEY))?.text()).not.toBe("");
      await target.close();
      clearInterval(clock);
    }));

  test("a watch becomes ready", () =>
    play(seed, async ({ cluster, kv, whileDeleting }) => {
      const resets = countResets(cluster);
      const known = new Set<string>();
      using watch = kv.watch({ prefix: "order:" });
      void (async () => {
        for await (const { key, value } of watch) known[value === null ? "delete" : "add"](key);
      })();
      const left = await whileDeleting(() => watch.ready);
      await sleep(1_000);
      expect([ordersIn(known), resets()]).toEqual([left, 1]);
    }));

  test("a slow watcher gets the deletes that were dropped during its pauses", () =>
    play(seed, async ({ cluster, kv, whileDeleting }) => {
      const resets = countResets(cluster);
      const known = new Set<string>();
      let isLive = false;
      const feed = new ChangeFeed(
        finderOf(kv),
        { prefix: "order:", clientPrefix: "" },
        {
          reset: () => known.clear(),
          changed: (changes) => changes.forEach(({ key, value }) => known[value === null ? "delete" : "add"](key)),
          reached: () => (isLive = true),
          failed: () => {},
        },
      );
      const left = await whileDeleting(async () => {
        feed.start();
        for (let pauses = 0; pauses < 10; pauses++) {
          await sleep(1_000);
          if (chance(cluster.world.random, 0.7)) feed.pause();
          await sleep(800);
          feed.resume();
        }
        const hasCursor = (): boolean => isLive;
        while (!hasCursor()) await sleep(100);
      });
      await sleep(1_000);
      feed.close();
      expect([ordersIn(known), resets()]).toEqual([left, 1]);
    }));

  test("a move gives the new node no deleted key", () =>
    play(seed, async ({ cluster, whileDeleting }) => {
      const left = await whileDeleting(async () => {
        const added = new Promise((resolve) =>
          cluster.world.request({ op: "addnode", node: "C", address: C }, resolve),
        );
        expect(await added).toMatchObject({ phase: "done" });
      });
      await sleep(100);
      expect(ordersIn(IDS.filter((key) => cluster.stored(C, key)?.value === "paid"))).toEqual(left);
    }));

  test("an index build lists no deleted record", () =>
    play(seed, async ({ kv, whileDeleting }) => {
      const app = instanceOf(kv);
      await app.old.prepare();
      await app.old.insertMany(IDS.map((id) => ({ id, title: id, open: true, owner: "ann" })));
      const left = await whileDeleting(
        () => app.new.prepare(),
        (id) => app.old.delete(id),
      );
      const listed = await toArray(app.new.iterate("main", { owner: "ann" }));
      expect(ordersIn(listed.map(({ id }) => String(id)))).toEqual(left);
      expect(await app.new.count("main", { owner: "ann" })).toBe(left.length);
    }));
});
