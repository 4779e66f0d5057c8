// A watcher's catch-up after a failover, and when nodes are cut off for a moment (W3).
import { expect, test } from "vitest";
import { A, B, C, FIRST, KEY, ScriptedCluster, step, writes } from "./scripts/script.ts";
import { Watchers } from "./workloads/watchers.ts";

/** Enough that a request for each slot stands out. */
const SLOTS = 512;

/** @returns how long a new watcher needs for its first cursor, and how many lists it took */
function catchUpAfter(fault: (cluster: ScriptedCluster) => void): { readonly ms: number; readonly lists: number } {
  const cluster = new ScriptedCluster(1, new Set(), { slots: SLOTS });
  const { world } = cluster;
  cluster.put("1");
  let lists = 0;
  let hasCursor = false;
  cluster.drop((passing) => {
    if (step("list")(passing)) lists++;
    hasCursor ||= passing.from === FIRST && "cursor" in passing.message;
    return false;
  });
  fault(cluster);
  const startedAt = world.timers.now;
  const watchers = new Watchers(world, [""]);
  watchers.start();
  world.runUntil(() => hasCursor);
  world.runFor(10);
  expect(watchers.wrongAbout(KEY, "1")).toBeUndefined();
  return { ms: world.timers.now - startedAt, lists };
}

test("slots that had no quorum for a moment are listed together", () => {
  const { lists } = catchUpAfter(({ world }) => {
    for (const node of [B, C]) world.network.block(FIRST, node);
    for (const connection of world.network.connectionsOf(FIRST))
      if ([B, C].some((node) => node === connection.server.process.name)) connection.break();
    world.timers.after(400, () => world.network.heal());
  });
  expect(lists).toBeLessThan(20);
});

test.each([A, B, C])("a catch-up avoids %s after one list that it has not answered", (node) => {
  const { ms } = catchUpAfter((cluster) => cluster.drop((passing) => passing.to === node && step("list")(passing)));
  expect(ms).toBeLessThan(3_000);
});

test("of two transactions in a journal, a new leader publishes only the newer one", () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const { world } = cluster;
  const watchers = new Watchers(world, [""]);
  watchers.start();
  cluster.drop(writes({ from: FIRST, key: KEY }));
  for (const value of ["1", "2"]) {
    cluster.must({ op: "atomic", changes: [{ op: "put", key: KEY, value }] });
    world.runUntil(() => watchers.wrongAbout(KEY, value) === undefined);
    world.runFor(20); // or the next journal would share a batch with the dropped write
  }
  cluster.delay(1_000, writes({ key: KEY })); // until the watcher is back
  cluster.failOver();
  world.runFor(5_000);
  expect(watchers.violation ?? watchers.wrongAbout(KEY, "2")).toBeUndefined();
  expect(cluster.get()).toBe("2");
});
