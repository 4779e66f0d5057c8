// N9: when tombstones are removed, and that a deleted key never comes back. Whole clusters run on a
// virtual clock, with a grace period of seconds.

import { expect, test } from "vitest";
import { allSlots } from "../../../../shared/model/hash.ts";
import { World, type WorldOptions } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";
import { step, writes } from "../../../simulation/scripts/script.ts";
import type { Passing } from "../../../simulation/world/network.ts";

simulateSlots(64);

const ADDRESSES = ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003"] as const;
const [A, B, C] = ADDRESSES;
const GRACE_MS = 5_000;

function cluster(seed: number, options: WorldOptions = {}): World {
  const world = new World(seed, { ...options, maintenance: { collectAfterMs: GRACE_MS } });
  for (const address of ADDRESSES) world.addNode(address);
  world.startCoordinator();
  for (const [index, address] of ADDRESSES.entries())
    expect(world.ask({ op: "addnode", node: "ABC"[index], address })).toMatchObject({ phase: "done" });
  return world;
}

/** What a node has for a key: a value, `tombstone` or `nothing`. */
function at(world: World, address: string, key: string): string {
  // Search all slots: without a coordinator the hash seed is unknown.
  const { disk } = world.nodes.get(address) ?? {};
  const record = allSlots()
    .map((slot) => disk?.register(slot, key))
    .find((found) => found !== undefined);
  if (!record) return "nothing";
  return typeof record.value === "string" ? record.value : "tombstone";
}

function everywhere(world: World, key: string): string[] {
  return ADDRESSES.map((address) => at(world, address, key));
}

function putThenDelete(world: World, key: string): void {
  expect(world.ask({ op: "put", key, value: "old" })).toMatchObject({ status: "ok" });
  world.runUntil(() => everywhere(world, key).every((held) => held === "old"));
  expect(world.ask({ op: "delete", key })).toMatchObject({ status: "ok" });
}

/** Enough time for a full round of the background comparison. */
const ROUND_MS = 70_000;

test("N9: a tombstone older than the grace period is removed from all members, and a younger one stays", () => {
  const world = cluster(1);
  putThenDelete(world, "gone");
  world.runUntil(() => everywhere(world, "gone").every((held) => held === "tombstone"));
  world.runFor(GRACE_MS - 1_000);
  expect(everywhere(world, "gone")).toEqual(["tombstone", "tombstone", "tombstone"]);
  world.runUntil(() => everywhere(world, "gone").every((held) => held === "nothing"), ROUND_MS * 2);
  expect(world.ask({ op: "get", key: "gone" })).toMatchObject({ code: "NOT_FOUND" });
  expect(world.ask({ op: "put", key: "gone", value: "new" })).toMatchObject({ status: "ok" });
  expect(world.ask({ op: "get", key: "gone" })).toMatchObject({ value: "new" });
});

test("N9: tombstones stay while a member is down, so its old value does not return with it", () => {
  const world = cluster(2);
  expect(world.ask({ op: "put", key: "gone", value: "old" })).toMatchObject({ status: "ok" });
  world.runUntil(() => everywhere(world, "gone").every((held) => held === "old"));
  world.crashNode(C);
  expect(world.ask({ op: "delete", key: "gone" })).toMatchObject({ status: "ok" });
  world.runFor(ROUND_MS * 2);
  expect([at(world, A, "gone"), at(world, B, "gone")]).toEqual(["tombstone", "tombstone"]);
  world.startNode(C);
  world.runUntil(() => everywhere(world, "gone").every((held) => held === "nothing"), ROUND_MS * 3);
});

test("without the rule N9-all the old value comes back", () => {
  const world = cluster(2, { disabledRules: new Set(["N9-all"]) });
  expect(world.ask({ op: "put", key: "gone", value: "old" })).toMatchObject({ status: "ok" });
  world.runUntil(() => everywhere(world, "gone").every((held) => held === "old"));
  world.crashNode(C);
  expect(world.ask({ op: "delete", key: "gone" })).toMatchObject({ status: "ok" });
  world.runUntil(() => at(world, A, "gone") === "nothing" && at(world, B, "gone") === "nothing", ROUND_MS * 2);
  world.startNode(C);
  world.runUntil(() => everywhere(world, "gone").every((held) => held === "old"), ROUND_MS);
});

test("N9: if only one member removed a tombstone, the next leader removes it from the others, and the key stays deleted", () => {
  const world = cluster(3);
  putThenDelete(world, "gone");
  world.network.intercept = ({ message, to }) => {
    const ops = message["op"] === "batch" ? ((message["ops"] ?? []) as readonly { readonly op: string }[]) : [];
    if (!ops.some(({ op }) => op === "purge")) return undefined;
    return to === A ? undefined : "lost";
  };
  world.runUntil(() => at(world, A, "gone") === "nothing", ROUND_MS * 2);
  world.crashCoordinator();
  expect([at(world, B, "gone"), at(world, C, "gone")]).toEqual(["tombstone", "tombstone"]);
  world.runFor(100);
  world.network.intercept = undefined;
  world.startCoordinator();
  world.runUntil(() => world.coordinator?.role === "leader");
  expect(world.ask({ op: "get", key: "gone", consistency: "all" })).toMatchObject({ code: "NOT_FOUND" });
  world.runUntil(() => everywhere(world, "gone").every((held) => held === "nothing"), ROUND_MS * 3);
});

test("W4: while etcd is down, tombstones stay, and repairs continue", () => {
  const world = cluster(12, { etcd: true });
  putThenDelete(world, "gone");
  if (world.etcd) world.etcd.gone = true;
  world.runFor(ROUND_MS);
  expect(everywhere(world, "gone")).toEqual(["tombstone", "tombstone", "tombstone"]);
  world.crashNode(C);
  expect(world.ask({ op: "put", key: "missed", value: "new" })).toMatchObject({ status: "ok" });
  world.startNode(C);
  world.runUntil(() => at(world, C, "missed") === "new", 10_000);
  if (world.etcd) world.etcd.gone = false;
  world.runUntil(() => everywhere(world, "gone").every((held) => held === "nothing"), ROUND_MS * 2);
});

/** Deletes keys of one partition, in which a live one lies between them. */
function deleteMany(world: World, count: number): string[] {
  const keys = Array.from({ length: count }, (_, index) => `queue~${index}`);
  for (let start = 0; start < count; start += 100) {
    const changes = keys.slice(start, start + 100).map((key) => ({ op: "delete", key }));
    expect(world.ask({ op: "atomic", changes })).toMatchObject({ status: "ok" });
  }
  expect(world.ask({ op: "put", key: "queue~5x", value: "live" })).toMatchObject({ status: "ok" });
  return keys;
}

function tombstonesAt(world: World, address: string): number {
  const { disk } = world.nodes.get(address) ?? {};
  return allSlots().reduce((sum, slot) => sum + (disk?.slot(slot).summary.tombstones ?? 0), 0);
}

test.each([[[B]], [[B, C]]])("N9: a large slot is purged without a repair after %j missed its purge", (missing) => {
  const world = cluster(4);
  const [key = ""] = deleteMany(world, 1_500);
  const isMissed = (passing: Passing): boolean => step("purge")(passing) && missing.some((node) => node === passing.to);
  world.network.intercept = (passing) => (isMissed(passing) ? "lost" : undefined);
  world.runUntil(() => at(world, A, key) === "nothing");
  world.crashCoordinator();
  let writesSent = 0;
  world.network.intercept = (passing) => void (writesSent += Number(writes({ key })(passing)));
  world.startCoordinator();
  world.runUntil(() => ADDRESSES.every((address) => tombstonesAt(world, address) === 0), ROUND_MS);
  expect(writesSent).toBe(0);
  expect(everywhere(world, "queue~5x")).toEqual(["live", "live", "live"]);
});

test("N9: a slow purge holds up neither the repair of other slots, nor is it undone by a move", () => {
  const world = cluster(5);
  world.disks.purgeStepMsMax = 100;
  const keys = deleteMany(world, 300);
  world.runUntil(() => at(world, A, keys[0] ?? "") === "nothing");
  world.crashNode(C);
  expect(world.ask({ op: "put", key: "missed", value: "new" })).toMatchObject({ status: "ok" });
  world.startNode(C);
  world.runUntil(() => at(world, C, "missed") === "new", 5_000);
  expect(tombstonesAt(world, A)).toBeGreaterThan(100);
  const D = "127.0.0.1:5004";
  world.addNode(D);
  expect(world.ask({ op: "addnode", node: "D", address: D })).toMatchObject({ phase: "done" });
  expect(world.ask({ op: "removenode", node: "A" })).toMatchObject({ phase: "done" });
  expect([B, C, D].flatMap((node) => keys.filter((key) => at(world, node, key) !== "nothing"))).toEqual([]);
});

test("an idle cluster stops changing its state once its last tombstones are purged", () => {
  const world = cluster(6);
  putThenDelete(world, "gone");
  world.runFor(4 * GRACE_MS);
  const { state } = world.coordinator ?? {};
  expect(state?.marks?.length).toBeLessThanOrEqual(4);
  world.runFor(10 * GRACE_MS);
  expect(world.coordinator?.state).toBe(state);
});
