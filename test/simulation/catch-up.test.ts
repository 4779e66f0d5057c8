// How long a watcher's catch-up takes when nodes are cut off for a moment (W3).
import { expect, test } from "vitest";
import { A, B, C, FIRST, KEY, ScriptedCluster, step } from "./scripts/script.ts";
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
