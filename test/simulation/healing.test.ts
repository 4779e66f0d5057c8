// When a damaged node heals (N13), and when its keys are repaired (N14). The scripts of their planted
// bugs show what must not happen, and the shape `rotting` draws damage at random.
import { expect, test } from "vitest";
import { journalNames } from "../../shared/model/journal.ts";
import { damagedNodes } from "./checkers/damage.ts";
import { damage, restartWithDamagedLog } from "./scenarios/damage.ts";
import { damageValue } from "./scripts/healing.ts";
import { A, B, C, KEY, ScriptedCluster, step, writes } from "./scripts/script.ts";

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

test.each(["damaged", "an old copy"])("a node that is %s keeps the zone that only the cluster knows", (cause) => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const { world } = cluster;
  const restart = (address: string, zone: string | undefined): void => {
    world.crashNode(address);
    cluster.node(address).zone = zone;
    world.startNode(address);
    world.runFor(5_000);
  };
  for (const [index, address] of [A, B, C].entries()) restart(address, `zone-${index}`);
  const node = cluster.node(A);
  const copy = node.disk.copy();
  cluster.put("old");
  restart(A, undefined);
  if (cause === "damaged") {
    damage(node.disk, cluster.slotOf(KEY), [KEY], true);
    node.disk.damage.findAll();
  } else {
    world.crashNode(A);
    node.disk = copy;
    world.startNode(A);
  }
  expectHealed(cluster);
  expect(world.leader?.core?.state?.members).toContainEqual(expect.objectContaining({ id: "A", zone: "zone-0" }));
});

function clusterWithKey(setup: ConstructorParameters<typeof ScriptedCluster>[2] = {}): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), setup);
  cluster.put("old");
  return cluster;
}

function untilIntact({ world }: ScriptedCluster): void {
  world.runUntil(() => damagedNodes(world).length === 0, HEALED_MS);
  world.runFor(100);
}

function statusOf(cluster: ScriptedCluster): string {
  return JSON.stringify(cluster.must({ op: "status" }));
}

test("three full disks that are damaged in one slot are repaired, and only the internal versions change", () => {
  const cluster = clusterWithKey();
  const keys = ["a~value", "a~expiring", "a~deleted"];
  cluster.must({ op: "put", key: "a~value", value: "1", operation: "client:1" });
  cluster.must({ op: "put", key: "a~expiring", value: "2", ttlMs: 600_000 });
  cluster.put("3", { key: "a~deleted" });
  cluster.must({ op: "delete", key: "a~deleted" });
  cluster.world.runFor(10);
  const records = (): unknown =>
    [A, B, C].map((node) => keys.map((key) => ({ ...cluster.stored(node, key), version: undefined })));
  const before = records();
  for (const [index, node] of [A, B, C].entries()) {
    cluster.node(node).disk.admission = "deletes";
    damageValue(cluster, node, keys[index]);
  }
  untilIntact(cluster);
  expect(records()).toEqual(before);
});

test("a report names a bounded number of keys, and all are repaired without a copy", () => {
  const cluster = clusterWithKey();
  const keys = Array.from({ length: 200 }, (_, index) => `a~${index}`);
  for (const key of keys) cluster.put("1", { key });
  const { disk } = cluster.node(A);
  damage(disk, cluster.slotOf("a~"), keys, false);
  disk.damage.findAll();
  expect(disk.damage.report?.keys).toHaveLength(16);
  untilIntact(cluster);
  expect(cluster.node(A).disk).toBe(disk);
});

test.each([
  ["the same leader", "new"],
  ["the next leader", "old"],
])("an unconfirmed write that only the damaged node has is decided by %s", (leader, value) => {
  const cluster = clusterWithKey({ members: 2 });
  const end = cluster.drop(writes({ to: [B] }));
  cluster.ask({ op: "put", key: KEY, value: "new", timeoutMs: 100 });
  damageValue(cluster, A);
  if (leader === "the next leader") cluster.failOver();
  end();
  untilIntact(cluster);
  expect([cluster.stored(A)?.value, cluster.get()]).toEqual([value, value]);
});

test("a damaged tombstone that the others have purged is repaired, and then purged", () => {
  const cluster = clusterWithKey({ collectAfterMs: 5_000 });
  const { world } = cluster;
  cluster.must({ op: "delete", key: KEY });
  world.runFor(10);
  damage(cluster.node(A).disk, cluster.slotOf(KEY), [KEY], false);
  world.runUntil(() => cluster.stored(B) === undefined);
  damageValue(cluster, A);
  untilIntact(cluster);
  expect(cluster.stored(A)?.value).toBeNull();
  world.runUntil(() => [A, B, C].every((node) => cluster.stored(node) === undefined));
});

test("with two replicas, a new leader repairs the journal that it needs to take a slot over", () => {
  const cluster = clusterWithKey({ members: 2 });
  const changes = [KEY, "pear"].map((key) => ({ op: "put", key, value: "new" }));
  cluster.must({ op: "atomic", checks: [], changes });
  damageValue(cluster, A, journalNames(cluster.world.leader?.core?.state?.seed ?? 0)(cluster.slotOf(KEY)));
  cluster.failOver();
  untilIntact(cluster);
  expect([cluster.get(), cluster.get("pear")]).toEqual(["new", "new"]);
});

test("a repair waits for a replica that is down", () => {
  const cluster = clusterWithKey();
  cluster.world.crashNode(B);
  damageValue(cluster, A);
  expectKeptBecause(cluster, "repaired once node B is back");
  cluster.world.startNode(B);
  untilIntact(cluster);
});

test("a node that does not take the repair heals by a copy", () => {
  const cluster = clusterWithKey();
  const { disk } = cluster.node(A);
  Object.assign(disk, { admission: "nothing", hasReserve: false });
  damageValue(cluster, A);
  expectKeptBecause(cluster, "once its disk has room");
  disk.damage.hasRoom = true;
  expectHealed(cluster);
});

test("a node with a lost page heals after the keys of another one are repaired", () => {
  const cluster = damagedCluster();
  const key = cluster.keyBeside(KEY);
  cluster.put("1", { key });
  const end = cluster.drop(writes({ to: [B] }));
  damageValue(cluster, B, key);
  cluster.world.runFor(1_000);
  expect(statusOf(cluster)).toMatch(/once the keys of node B are repaired.*are being repaired/);
  end();
  expectHealed(cluster);
});

test("a key that is damaged on two of three nodes is left alone, until a put replaces it", () => {
  const cluster = clusterWithKey();
  const before = cluster.stored(C);
  for (const node of [A, B]) damageValue(cluster, node);
  for (const node of [A, B]) cluster.node(node).disk.damage.hasRoom = true;
  expectKeptBecause(cluster, "too few other intact copies");
  expect(cluster.stored(C)).toBe(before);
  cluster.put("new");
  expect(damagedNodes(cluster.world)).toEqual([]);
});

test("a node with a damaged log heals although its own addition waits for it", () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const { world } = cluster;
  const address = "127.0.0.1:5004";
  cluster.put("old");
  cluster.must({ op: "setreplica", rf: 4 });
  world.addNode(address);
  cluster.send({ op: "addnode", node: "D", address });
  cluster.runUntilSent(step("incoming"));
  restartWithDamagedLog(world, address);
  world.runFor(HEALED_MS);
  expect(damagedNodes(world)).toEqual([]);
  expect(cluster.stored(address)?.value).toBe("old");
});
