// The answers to `status` and `ops` while nodes are dead and after operations have ended. Whole
// clusters run on a virtual clock.
import { expect, test } from "vitest";
import { PURGE_OVERDUE_WARNING_MS } from "../../../../coordinator/core/requests/status.ts";
import { SLOTS } from "../../../../shared/limits.ts";
import { World, type Message, type WorldOptions } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const address = (port: number): string => `127.0.0.1:${port}`;

function cluster(seed: number, options: WorldOptions = {}): World {
  const world = new World(seed, options);
  const nodes = { A: 5001, B: 5002, C: 5003, D: 5004 };
  for (const port of Object.values(nodes)) world.addNode(address(port));
  world.startCoordinator();
  for (const [node, port] of Object.entries(nodes)) world.ask({ op: "addnode", node, address: address(port) });
  return world;
}

test("status counts the copies on nodes that answer, and errors say how many replicas answer", () => {
  const world = cluster(61);
  expect(world.ask({ op: "status" })).toMatchObject({ copies: 3, slotsByLiveCopies: [0, 0, 0, SLOTS] });
  world.crashNode(address(5004));
  world.runFor(2_000);
  // Every slot is on three of four nodes.
  expect(world.ask({ op: "status" })).toMatchObject({ slotsByLiveCopies: [0, 0, (3 * SLOTS) / 4, SLOTS / 4] });
  world.crashNode(address(5003));
  world.runFor(2_000);
  expect(world.ask({ op: "status" })).toMatchObject({ slotsByLiveCopies: [0, SLOTS / 2, SLOTS / 2, 0] });
  const answers = Array.from({ length: 20 }, (_, index) => `key ${index}`).map((key) => ({
    read: world.ask({ op: "get", key }),
    write: world.ask({ op: "put", key, value: "x" }),
  }));
  const refused = answers.filter(({ read }) => read["code"] === "NO_QUORUM");
  expect(refused.length).toBeGreaterThan(0);
  for (const { read, write } of refused) {
    expect(read["message"]).toBe("only 1 of 2 required replicas answer");
    expect(write["message"]).toBe("only 1 of 2 required replicas answer, so nothing was written");
  }
});

test("an operation that has ended shows when, and why it failed, but no old warnings", () => {
  const world = cluster(62);
  const operations = (): Message[] => world.ask({ op: "ops" })["operations"] as Message[];
  expect(world.ask({ op: "setreplica", rf: 5 })).toMatchObject({
    notes: ["under-replicated: 4 of 5 copies, add 1 more node"],
  });
  world.ask({ op: "addnode", node: "E", address: address(5999) });
  world.runFor(60_000);
  const [failed, grown] = operations();
  expect(failed).toMatchObject({
    phase: "failed",
    notes: [expect.stringContaining("(refused): nothing listens there")],
  });
  expect(grown).toMatchObject({ command: "setreplica 5", phase: "done" });
  expect(grown).not.toHaveProperty("notes");
  expect(grown?.["endedAgoMs"]).toBeGreaterThanOrEqual(60_000);
});

/** Without `replaceAfterMs`, the other three nodes would take over the slots of a dead one. */
const PURGING = { maintenance: { collectAfterMs: 5_000, replaceAfterMs: Infinity } };
const MINUTE_MS = 60_000;
/** Every phase of these tests is longer, so a slot that stays due exceeds it. */
const HEALTHY_MS = 30_000;

const overdueMs = (world: World): number => world.ask({ op: "status" })["purgeOverdueMs"] as number;
const tombstones = (world: World): unknown[] =>
  (world.ask({ op: "status" })["nodes"] as Message[]).map((node) => node["tombstones"]);

function putThenDelete(world: World, key: string): void {
  expect(world.ask({ op: "put", key, value: "x" })).toMatchObject({ status: "ok" });
  expect(world.ask({ op: "delete", key })).toMatchObject({ status: "ok" });
}

test("status warns that purging has stopped while a replica is down, until the replica is back", () => {
  const world = cluster(63, PURGING);
  world.crashNode(address(5004));
  for (let key = 0; key < 20; key++) putThenDelete(world, `key ${key}`);
  world.runFor(PURGE_OVERDUE_WARNING_MS - MINUTE_MS);
  expect(overdueMs(world)).toBeGreaterThan(PURGE_OVERDUE_WARNING_MS - 3 * MINUTE_MS);
  expect(world.ask({ op: "status" })).not.toHaveProperty("purgeProblem");
  world.runFor(3 * MINUTE_MS);
  expect(world.ask({ op: "status" })["purgeProblem"]).toMatch(/^more than 15 min overdue.*: start or replace D$/);
  expect(tombstones(world).map((count) => count && Number(count) > 0)).toEqual([true, true, true, undefined]);

  world.startNode(address(5004));
  world.runFor(2 * MINUTE_MS);
  expect(tombstones(world)).toEqual([0, 0, 0, 0]);
  expect(overdueMs(world)).toBeLessThan(HEALTHY_MS);
  expect(world.ask({ op: "status" })).not.toHaveProperty("purgeProblem");
});

test("no purge is overdue for long in a healthy cluster: empty, busy, under a new leader, or idle", () => {
  const world = cluster(64, PURGING);
  world.runFor(MINUTE_MS);
  expect(overdueMs(world)).toBeLessThan(HEALTHY_MS);
  for (let second = 0; second < 240; second++) {
    putThenDelete(world, `key ${second % 10}`);
    world.runFor(1_000);
  }
  expect(overdueMs(world)).toBeLessThan(HEALTHY_MS);
  world.crashCoordinator();
  world.startCoordinator();
  world.runUntil(() => world.coordinator?.role === "leader");
  expect(overdueMs(world)).toBeLessThan(HEALTHY_MS);
  world.runFor(3 * MINUTE_MS);
  expect(tombstones(world)).toEqual([0, 0, 0, 0]);
  expect(overdueMs(world)).toBeLessThan(HEALTHY_MS);
});

test("status has no count of tombstones from a node that may still count some twice", () => {
  const world = cluster(65, PURGING);
  world.network.intercept = ({ from, message }) => {
    if (from === address(5001) && "uncounted" in message) Object.assign(message, { uncounted: 1_000 });
    return undefined;
  };
  expect(tombstones(world)).toEqual([undefined, 0, 0, 0]);
});
