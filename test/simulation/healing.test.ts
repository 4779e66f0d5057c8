// When a damaged node heals (N13). The scripts of its planted bugs show when it must not, and the
// shape `rotting` draws damage at random.
import { expect, test } from "vitest";
import { damage } from "./scenarios/damage.ts";
import { A, B, KEY, ScriptedCluster } from "./scripts/script.ts";

const HEALED_MS = 30_000;

function damagedCluster(): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), {});
  cluster.put("old");
  const { disk } = cluster.node(A);
  damage(disk, cluster.slotOf(KEY), [KEY], true);
  disk.damage.findAll();
  return cluster;
}

function expectKeptBecause(cluster: ScriptedCluster, reason: string): void {
  const { disk } = cluster.node(A);
  cluster.world.runFor(HEALED_MS);
  expect(cluster.node(A).disk).toBe(disk);
  expect(JSON.stringify(cluster.must({ op: "status" }))).toContain(reason);
}

function expectHealed(cluster: ScriptedCluster): void {
  cluster.world.runFor(HEALED_MS);
  expect(cluster.node(A).disk.damage.slots).toEqual([]);
  expect(cluster.stored(A)?.value).toBe("old");
}

test("without room for a second copy, a node keeps its files until it has room", () => {
  const cluster = damagedCluster();
  cluster.node(A).disk.damage.hasRoom = false;
  expectKeptBecause(cluster, "once its disk has room");
  expect(cluster.get()).toBe("old");
  cluster.node(A).disk.damage.hasRoom = true;
  expectHealed(cluster);
});

test("a node keeps its files while another one is down", () => {
  const cluster = damagedCluster();
  cluster.world.crashNode(B);
  expectKeptBecause(cluster, "once node B is back");
  cluster.world.startNode(B);
  expectHealed(cluster);
});
