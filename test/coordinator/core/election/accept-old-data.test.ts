// Random histories end with the loss of all disks, and the operator follows "Accept old data" in
// docs/failures.md. That gives up confirmed writes, so the simulator's checks cannot judge it.
// Here the cluster must serve again, and have every write from before the oldest copy, and every
// one that it has confirmed since it serves again.
import { copiesOf, goBackTo } from "../../../simulation/scripts/old-data.ts";
import { expect, test } from "vitest";
import { A, B, C, FIRST, ScriptedCluster, SECOND } from "../../../simulation/scripts/script.ts";
import { replaceC } from "../../../simulation/scripts/votes.ts";
import { between, chance, pick } from "../../../simulation/world/random.ts";
import type { SimulatedNode } from "../../../simulation/world/simulated-node.ts";
import { LONG } from "../../../support/long.ts";
import { SEED } from "../../../support/seed.ts";

const OTHER_KEY = "other";
const SEEDS = Array.from({ length: LONG ? 60 : 3 }, (_, index) => SEED + index);

test("M13: status names a member that has yet to copy its files, and is silent afterwards", () => {
  const cluster = new ScriptedCluster(1, new Set(), { members: 3, slots: 4 });
  const old = copiesOf(cluster, A, C);
  cluster.put("confirmed");
  goBackTo(cluster, old);
  const letCopy = cluster.drop(({ message }) => message["op"] === "keepfiles");
  cluster.world.startNode(B);
  cluster.world.runFor(5_000);
  expect(cluster.must({ op: "status" })["nodes"]).toContainEqual(
    expect.objectContaining({ id: "B", problem: expect.stringContaining("so it copies its files before it serves") }),
  );
  letCopy();
  cluster.world.runFor(30_000);
  expect(JSON.stringify(cluster.must({ op: "status" }))).not.toMatch(/uncopied|copies its files/);
});

test.each(SEEDS)("N11: a cluster goes back to old copies with --accept-old-data (seed %i)", (seed) => {
  const members = 1 + (seed % 3);
  const cluster = new ScriptedCluster(seed, new Set(), { members, slots: 4, readCache: true });
  const { random } = cluster.world;
  cluster.startStandby();
  const oldest = Number(cluster.increment());
  const copies = new Map<string, SimulatedNode["disk"]>();
  for (const address of [A, B, C].slice(0, members)) {
    work(cluster);
    copies.set(address, cluster.node(address).disk.copy());
  }
  const newest = Number(cluster.get());
  if (chance(random, 0.5)) replaceC(cluster);
  work(cluster);

  const { world } = cluster;
  const stopsCoordinators = chance(random, 0.5);
  for (const address of [A, B, C]) world.crashNode(address);
  for (const [address, coordinator] of stopsCoordinators ? world.coordinators : []) {
    world.crashCoordinator(address);
    coordinator.voterFile = undefined;
    world.startCoordinator(address);
  }
  world.epochs.clear(); // they are won again (W7)
  let confirmed: string | undefined;
  for (const [address, copy] of copies) {
    copy.acceptOldData();
    cluster.node(address).disk = copy;
    world.startNode(address);
    world.runFor(between(random, 0, 6_000));
    // A majority serves before the last copy is back, which may know of later epochs.
    if (world.leader && cluster.ask({ op: "put", key: OTHER_KEY, value: address })["status"] === "ok")
      confirmed = address;
  }
  world.runFor(10_000);
  // A write that only the newest copy has would otherwise appear later, like one in doubt.
  expect(cluster.must({ op: "repair" })).toMatchObject({ slotsLeft: 0 });
  const value = cluster.get();
  expect(Number(value), String(value)).toBeGreaterThanOrEqual(oldest);
  expect(Number(value)).toBeLessThanOrEqual(newest);
  expect(Number(cluster.increment())).toBe(Number(value) + 1);
  // A later put with an unknown outcome may have been applied, too.
  const values = [...copies.keys()];
  if (confirmed !== undefined) expect(values.slice(values.indexOf(confirmed))).toContain(cluster.get(OTHER_KEY));
});

test.each([1, 2, 3])("N11: %i nodes that go back to the same copies again need one start", (members) => {
  const cluster = new ScriptedCluster(SEED, new Set(), { members, slots: 4, readCache: true });
  const { world } = cluster;
  cluster.put("copied");
  const copies = [A, B, C].slice(0, members).map((address) => ({ address, disk: cluster.node(address).disk.copy() }));
  const putBack = (): unknown => {
    for (const { address } of copies) world.crashNode(address);
    for (const { address, disk } of copies) {
      cluster.node(address).disk = disk.copy();
      cluster.node(address).disk.acceptOldData();
      world.startNode(address);
    }
    world.runFor(10_000);
    return cluster.get();
  };
  expect(putBack()).toBe("copied");
  cluster.put("lost");
  world.runFor(2_000);
  const purged = world.leader?.core?.state?.purged;
  expect(putBack()).toBe("copied");
  expect(world.leader?.core?.state?.purged, "watchers are reset (W7)").not.toEqual(purged);
  cluster.put("new");
});

test("N11: the option acts again after a salvage, also if the node has not served since", () => {
  const cluster = new ScriptedCluster(SEED, new Set(), { slots: 4 });
  cluster.world.crashNode(A);
  const { disk } = cluster.node(A);
  disk.acceptOldData();
  // A salvage loses records, so the log can end at the same position.
  disk.apply({ type: "salvaged" });
  disk.control.positionOffset--;
  disk.acceptOldData();
  expect(disk.control.isSalvaged).toBeUndefined();
});

test("N11: a copy that is put back a second time is accepted at a new address", () => {
  const cluster = new ScriptedCluster(SEED, new Set(), { members: 2, copies: 1, slots: 4 });
  const { world } = cluster;
  const key = cluster.keyOn("B");
  cluster.put("copied", { key });
  const copy = cluster.node(B).disk.copy();
  for (const address of [B, C]) {
    for (const each of [B, C]) world.crashNode(each);
    cluster.node(address).disk = copy.copy();
    cluster.node(address).disk.acceptOldData();
    world.startNode(address);
    world.join({ op: "join", node: "B", address });
    world.runFor(15_000);
    expect(cluster.get(key)).toBe("copied");
    cluster.put("lost", { key });
    world.runFor(2_000);
  }
});

/** Some writes and elections. */
function work(cluster: ScriptedCluster): void {
  const { world } = cluster;
  for (let steps = between(world.random, 0, 3); steps > 0; steps--) {
    cluster.increment();
    cluster.ask({ op: "put", key: OTHER_KEY, value: "before the loss" });
    const restarted = pick(world.random, [FIRST, SECOND]);
    world.crashCoordinator(restarted);
    world.startCoordinator(restarted);
    world.runUntil(() => world.leader !== undefined);
    world.runFor(between(world.random, 100, 1_500));
  }
}
