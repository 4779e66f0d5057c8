// Expired keys are deleted at all replicas, even if no client reads them. Whole clusters run on a
// virtual clock.
import { expect, test } from "vitest";
import { allSlots } from "../../../../shared/model/hash.ts";
import { World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";
import { expirySweep } from "../../../simulation/scripts/script.ts";

simulateSlots(64);

const ADDRESSES = ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003"] as const;
const [A, B, C] = ADDRESSES;

function cluster(seed: number): World {
  const world = new World(seed, { maintenance: { collectAfterMs: 3_600_000 } });
  for (const address of ADDRESSES) world.addNode(address);
  world.startCoordinator();
  for (const [index, address] of ADDRESSES.entries())
    expect(world.ask({ op: "addnode", node: "ABC"[index], address })).toMatchObject({ phase: "done" });
  return world;
}

/** What a node stores for a key. A deleted key is null. */
function stored(world: World, address: string, key: string): unknown {
  const { disk } = world.nodes.get(address) ?? {};
  for (const slot of allSlots()) {
    const record = disk?.register(slot, key);
    if (record) return record.value;
  }
  return undefined;
}

function everywhere(world: World, key: string): unknown[] {
  return ADDRESSES.map((address) => stored(world, address, key));
}

test("an expired key is deleted at all replicas although no client reads it, and no other key is", () => {
  const world = cluster(1);
  for (let index = 0; index < 300; index++)
    expect(world.ask({ op: "put", key: `session:${index}`, value: "x", ttlMs: 2_000 })).toMatchObject({ status: "ok" });
  expect(world.ask({ op: "put", key: "later", value: "x", ttlMs: 3_600_000 })).toMatchObject({ status: "ok" });
  expect(world.ask({ op: "put", key: "never", value: "x" })).toMatchObject({ status: "ok" });
  const isGone = (index: number): boolean => everywhere(world, `session:${index}`).every((value) => value === null);
  world.runUntil(() => Array.from({ length: 300 }, (_, index) => index).every(isGone), 30_000);
  expect(everywhere(world, "later")).toEqual(["x", "x", "x"]);
  expect(everywhere(world, "never")).toEqual(["x", "x", "x"]);
});

test("an expired key is deleted in a slot that the leader had stopped sweeping", () => {
  const world = cluster(3);
  expect(world.ask({ op: "put", key: "never", value: "x" })).toMatchObject({ status: "ok" });
  world.runFor(10_000); // the leader learns that nothing expires
  expect(world.ask({ op: "put", key: "session", value: "x", ttlMs: 2_000 })).toMatchObject({ status: "ok" });
  world.runUntil(() => everywhere(world, "session").every((value) => value === null), 10_000);
});

test("a key that was written again in time stays, even if one replica missed that write", () => {
  const world = cluster(2);
  expect(world.ask({ op: "put", key: "lease", value: "old", ttlMs: 3_000 })).toMatchObject({ status: "ok" });
  world.runUntil(() => everywhere(world, "lease").every((value) => value === "old"));
  world.crashNode(C);
  expect(world.ask({ op: "put", key: "lease", value: "new", ttlMs: 3_600_000 })).toMatchObject({ status: "ok" });
  world.runFor(5_000);
  world.startNode(C);
  world.runFor(20_000);
  expect([stored(world, A, "lease"), stored(world, B, "lease")]).toEqual(["new", "new"]);
  expect(world.ask({ op: "get", key: "lease" })).toMatchObject({ value: "new" });
});

/** Puts keys that all expire within a moment, in one partition. */
function fillPartition(world: World, count: number, ttlMs: number): string[] {
  const keys = Array.from({ length: count }, (_, index) => `feed~${index}`);
  for (let start = 0; start < count; start += 100) {
    const changes = keys.slice(start, start + 100).map((key) => ({ op: "put", key, value: "x", ttlMs }));
    expect(world.ask({ op: "atomic", changes })).toMatchObject({ status: "ok" });
  }
  return keys;
}

test("a partition's backlog of several pages is deleted in one round, and starves no other slot", () => {
  const world = cluster(4);
  const keys = fillPartition(world, 3_500, 5_000);
  const others = Array.from({ length: 10 }, (_, index) => `session:${index}`);
  for (const key of others) world.ask({ op: "put", key, value: "x", ttlMs: 5_000 });
  world.runFor(5_000 + 2_000 + 500);
  expect([...keys, ...others].filter((key) => stored(world, A, key) !== null)).toEqual([]);
});

test("E8: while the sweep is far behind, a put with a TTL waits for it, but succeeds", () => {
  const world = cluster(5);
  const keys = fillPartition(world, 3_500, 5_000);
  world.network.intercept = (passing) => (expirySweep(passing) ? "lost" : undefined);
  world.runFor(60_000);
  world.network.intercept = (passing) => (expirySweep(passing) ? 500 : undefined);
  world.runUntil(() => stored(world, A, keys[0] as string) === null);
  world.runFor(100);
  const durationOf = (fields: object): number => {
    const { now } = world.timers;
    const changes = Array.from({ length: 100 }, (_, index) => ({
      op: "put",
      key: `k~${index}`,
      value: "x",
      ...fields,
    }));
    for (let round = 0; round < 3; round++)
      expect(world.ask({ op: "atomic", changes })).toMatchObject({ status: "ok" });
    return world.timers.now - now;
  };
  expect(durationOf({})).toBeLessThan(100);
  expect(durationOf({ ttlMs: 3_600_000 })).toBeGreaterThan(200);
  world.runFor(10_000);
  expect(durationOf({ ttlMs: 3_600_000 })).toBeLessThan(100);
});

test.for([120, 400])("E8: a late sweep with steps of %i ms leaves clients half the time, and catches up", (stepMs) => {
  const world = cluster(5);
  const keys = fillPartition(world, 7_000, 5_000);
  world.network.intercept = (passing) => (expirySweep(passing) ? "lost" : undefined);
  world.runFor(20_000);
  const listedAt: number[] = [];
  world.network.intercept = (passing) => {
    if (!expirySweep(passing)) return undefined;
    listedAt.push(world.timers.now);
    return stepMs;
  };
  while (keys.some((key) => stored(world, A, key) !== null)) {
    expect(listedAt.length).toBeLessThan(100);
    for (let puts = 0; puts < 20; puts++) world.ask({ op: "put", key: "busy", value: "x" });
  }
  const gaps = listedAt.slice(1).map((at, place) => at - listedAt[place]!);
  const longestPauseMs = Math.max(...gaps.slice(-12)) - stepMs;
  expect(longestPauseMs).toBeGreaterThan(450);
  expect(longestPauseMs).toBeLessThan(700);
});
