// Replicas become equal again by themselves, and repair never changes what clients see. Whole
// clusters run on a virtual clock.

import { expect, test } from "vitest";
import { SLOTS } from "../../../../shared/limits.ts";
import { compare, type StoredRecord } from "../../../../shared/model/record.ts";
import { slotOf } from "../../../../shared/model/hash.ts";
import { World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const ADDRESSES = ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003"] as const;
const [A, B, C] = ADDRESSES;
const LEADER = "127.0.0.1:7401";

function cluster(seed: number): World {
  const world = new World(seed);
  for (const address of ADDRESSES) world.addNode(address);
  world.startCoordinator();
  for (const [index, address] of ADDRESSES.entries())
    expect(world.ask({ op: "addnode", node: "ABC"[index], address })).toMatchObject({ phase: "done" });
  return world;
}

function put(world: World, count: number, label: string): void {
  for (let index = 0; index < count; index++)
    expect(world.ask({ op: "put", key: `key ${index}`, value: `${label} ${index}` })).toMatchObject({ status: "ok" });
}

function stored(world: World, address: string, key: string): StoredRecord | undefined {
  const slot = slotOf(key, world.coordinator?.state?.seed ?? 0);
  return world.nodes.get(address)?.disk.register(slot, key);
}

/** Whether all nodes have the key with the same version. */
function equalEverywhere(world: World, key: string): boolean {
  const [first, ...others] = ADDRESSES.map((address) => stored(world, address, key));
  return others.every((record) => record && first && compare(record.version, first.version) === 0);
}

/** How far a node is behind, according to `status`. */
function lagOf(world: World, id: string): { missed: number; unchecked: number; behindMs: number | null } {
  const answer = world.ask({ op: "status" }) as { nodes?: { id: string }[] };
  const node = answer.nodes?.find((candidate) => candidate.id === id);
  return node as unknown as ReturnType<typeof lagOf>;
}

function inSync(world: World): boolean {
  return "ABC".split("").every((id) => lagOf(world, id).behindMs === null);
}

test("C9: a node that returns gets the writes that it missed, with their versions unchanged", () => {
  const world = cluster(1);
  put(world, 50, "before");
  world.runUntil(() => inSync(world));
  world.crashNode(C);
  put(world, 50, "after");
  const versions = Array.from({ length: 50 }, (_, index) => stored(world, A, `key ${index}`)?.version);
  expect(lagOf(world, "C").missed).toBeGreaterThan(0);
  expect(lagOf(world, "C").behindMs).toBeGreaterThan(0);
  world.startNode(C);
  world.runUntil(() => lagOf(world, "C").behindMs === null, 10_000);
  for (let index = 0; index < 50; index++) {
    expect(stored(world, C, `key ${index}`)).toMatchObject({ value: `after ${index}`, version: versions[index] });
  }
});

test("C6, C9: a value that no quorum has is written again under a new version, with the same origin", () => {
  const world = cluster(2);
  world.crashNode(B);
  world.crashNode(C);
  const written = world.ask({ op: "put", key: "only here", value: "x", consistency: "one" });
  expect(written).toMatchObject({ status: "ok" });
  world.crashCoordinator();
  world.startCoordinator();
  world.startNode(B);
  world.startNode(C);
  world.runUntil(() => world.coordinator?.role === "leader" && equalEverywhere(world, "only here"), 20_000);
  const record = stored(world, B, "only here");
  expect(record?.value).toBe("x");
  expect(record?.version.join(".")).not.toBe(written["version"]);
  expect(world.ask({ op: "get", key: "only here" })).toMatchObject({ value: "x", version: written["version"] });
});

test("a node that missed a delete gets the tombstone, and the old value never comes back", () => {
  const world = cluster(3);
  put(world, 1, "old");
  world.runUntil(() => equalEverywhere(world, "key 0"));
  world.crashNode(C);
  expect(world.ask({ op: "delete", key: "key 0" })).toMatchObject({ status: "ok" });
  world.startNode(C);
  world.runUntil(() => stored(world, C, "key 0")?.value === null, 10_000);
  expect(equalEverywhere(world, "key 0")).toBe(true);
  expect(world.ask({ op: "get", key: "key 0" })).toMatchObject({ code: "NOT_FOUND" });
});

test("a new leader compares everything once, and finds differences that have no hint", () => {
  const world = cluster(4);
  world.network.block(LEADER, C);
  put(world, 20, "unseen");
  world.crashCoordinator();
  world.network.heal();
  world.nodes.get(C)?.process.resume();
  world.startCoordinator();
  const keys = Array.from({ length: 20 }, (_, index) => `key ${index}`);
  world.runUntil(() => keys.every((key) => equalEverywhere(world, key)), 30_000);
});

test("a difference that is older than the first known missed write is found, too", () => {
  const world = cluster(7);
  world.network.block(LEADER, C);
  put(world, 40, "unseen");
  world.crashNode(C);
  world.crashCoordinator();
  world.network.heal();
  world.startCoordinator();
  world.runUntil(() => world.coordinator?.role === "leader");
  // Other keys in the same slots. These are the only ones that the new leader knows to be missing.
  for (let index = 0; index < 40; index++)
    expect(world.ask({ op: "put", key: `later ${index}`, value: "x" })).toMatchObject({ status: "ok" });
  expect(lagOf(world, "C").missed).toBeGreaterThan(0);
  world.startNode(C);
  world.runUntil(() => lagOf(world, "C").behindMs === null, 30_000);
  for (let index = 0; index < 40; index++) {
    expect(stored(world, C, `later ${index}`)).toMatchObject({ value: "x" });
    expect(stored(world, C, `key ${index}`)).toMatchObject({ value: `unseen ${index}` });
  }
});

test("a node whose log was damaged is compared at once, because it may have lost confirmed writes", () => {
  const world = cluster(9);
  put(world, 20, "acknowledged");
  world.runUntil(() => inSync(world));
  world.crashNode(C);
  const { disk } = world.nodes.get(C) ?? {};
  const slot = slotOf("key 3", world.coordinator?.state?.seed ?? 0);
  disk?.remove(slot, ["key 3"]);
  if (disk) disk.tailCut = true;
  world.startNode(C);
  world.runUntil(() => lagOf(world, "C").unchecked > 0);
  world.runUntil(() => inSync(world));
  expect(stored(world, C, "key 3")).toMatchObject({ value: "acknowledged 3" });
});

test("a slot that is being moved is not touched, and repaired afterwards (M2)", () => {
  const world = cluster(5);
  world.addNode("127.0.0.1:5004");
  put(world, 30, "first");
  world.crashNode(C);
  put(world, 30, "second");
  world.startNode(C);
  expect(world.ask({ op: "addnode", node: "D", address: "127.0.0.1:5004" })).toMatchObject({ phase: "done" });
  world.runUntil(() => inSync(world), 20_000);
  for (let index = 0; index < 30; index++)
    expect(world.ask({ op: "get", key: `key ${index}`, consistency: "all" })).toMatchObject({
      value: `second ${index}`,
    });
});

test("the repair command repairs at once, reports what it did, and refuses an unknown node", () => {
  const world = cluster(6);
  world.runUntil(() => inSync(world), 20_000);
  put(world, 20, "first");
  expect(world.ask({ op: "repair", node: "X" })).toMatchObject({ code: "NO_SUCH_NODE" });
  expect(world.ask({ op: "repair", node: "B" })).toMatchObject({ slotsCompared: SLOTS, slotsLeft: 0, keysRepaired: 0 });
  world.crashNode(C);
  put(world, 20, "second");
  expect(world.ask({ op: "repair", node: "C" })).toMatchObject({ done: true, slotsCompared: SLOTS });
  expect(lagOf(world, "C").missed).toBeGreaterThan(0);
  world.startNode(C);
  world.runUntil(() => inSync(world), 20_000);
  expect(world.ask({ op: "repair" })).toMatchObject({ slotsTotal: SLOTS, slotsCompared: SLOTS, slotsDifferent: 0 });
});

/** In how many slots no difference is known. */
function slotsInSync(world: World): number {
  return world.coordinator?.gauges?.slotsInSync ?? 0;
}

test("slots in which a node has missed a write are out of sync until it returns", () => {
  const world = cluster(10);
  put(world, 50, "first");
  world.runUntil(() => slotsInSync(world) === SLOTS);
  put(world, 50, "second");
  expect(slotsInSync(world)).toBe(SLOTS);
  world.crashNode(C);
  put(world, 200, "third");
  expect(slotsInSync(world)).toBeLessThan(SLOTS / 2);
  world.startNode(C);
  world.runUntil(() => slotsInSync(world) === SLOTS, 20_000);
  expect(equalEverywhere(world, "key 7")).toBe(true);
});
