// Transactions of the most keys, in hundreds of slots. Each of their records lists all those slots.
import { expect, test } from "vitest";
import { ATOMIC_BATCH_KEYS, ATOMIC_KEYS_MAX } from "../../shared/limits.ts";
import { simulateSlots } from "./mutants/switches.ts";
import { addMembers } from "./world/members.ts";
import { type Message, World } from "./world/world.ts";

function start(): World {
  simulateSlots();
  const world = new World(1, { readCache: false });
  world.addNode("127.0.0.1:5001");
  world.startCoordinator("127.0.0.1:7401");
  addMembers(world, 1);
  return world;
}

function deleting(prefix: string, length: number): Message {
  const changes = Array.from({ length }, (_, at) => ({ op: "delete", key: `${prefix}${at}` }));
  return { op: "atomic", changes, timeoutMs: 60_000 };
}

test("few of them are open at a time, and a batch does not wait for the others", () => {
  const world = start();
  expect(world.ask(deleting("first", 2))).toMatchObject({ status: "ok" });
  const outcomes: unknown[] = [];
  for (const prefix of "abcdefghijkl")
    world.request(deleting(prefix, ATOMIC_KEYS_MAX), ({ status }) => void outcomes.push(status));
  world.runUntil(() => outcomes.length > 0);
  expect(world.ask(deleting("batch", ATOMIC_BATCH_KEYS))).toMatchObject({ status: "ok" });
  expect(outcomes.length).toBeLessThan(12);
  world.runUntil(() => outcomes.length === 12);
  expect(new Set(outcomes)).toEqual(new Set(["ok"]));
});

test("their journals do not get the reserve of a full disk", () => {
  const world = start();
  for (const { disk } of world.nodes.values()) disk.admission = "deletes";
  world.runFor(500);
  expect(world.ask(deleting("spread", ATOMIC_KEYS_MAX))).toMatchObject({ code: "DISK_FULL" });
  expect(world.ask(deleting("partition~", ATOMIC_KEYS_MAX))).toMatchObject({ status: "ok" });
  expect(world.ask(deleting("batch", ATOMIC_BATCH_KEYS))).toMatchObject({ status: "ok" });
});
