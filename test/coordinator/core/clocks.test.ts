// Keys with a TTL when wall clocks jump (E2). Whole clusters run on a virtual clock.
import { expect, test } from "vitest";
import type { Process } from "../../simulation/world/process.ts";
import { World } from "../../simulation/world/world.ts";
import { simulateSlots } from "../../simulation/mutants/switches.ts";

simulateSlots(64);

const HOUR = 3_600_000;
const ADDRESSES = ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003"];

function cluster(seed: number): World {
  const world = new World(seed);
  for (const address of ADDRESSES) world.addNode(address);
  world.startCoordinator();
  for (const [index, address] of ADDRESSES.entries())
    expect(world.ask({ op: "addnode", node: "ABC"[index], address })).toMatchObject({ phase: "done" });
  return world;
}

function clocksJump(world: World, jumpMs: number, nodes = ADDRESSES): void {
  const processes = nodes.map((address) => world.nodes.get(address)?.process as Process);
  for (const process of processes) process.disturbClock(jumpMs, 1);
}

/** Runs the clock until `status` says this of the clocks. */
function untilStatusSays(world: World, clocks: string | undefined): void {
  world.runUntil(() => world.ask({ op: "status" })["clocks"] === clocks, 3_000);
}

test("after a night of sleep, a session of one hour is over within seconds, and a new one lives", () => {
  const world = cluster(1);
  expect(world.ask({ op: "put", key: "session", value: "x", ttlMs: HOUR })).toMatchObject({ status: "ok" });
  clocksJump(world, 8 * HOUR);
  untilStatusSays(world, "A, B, C are 8 h ahead: in a few seconds, keys expire by them");
  // Held until the time is known. So it does not get an expiry that is 8 hours too early.
  expect(world.ask({ op: "put", key: "new", value: "x", ttlMs: HOUR }, 1_000)).toMatchObject({ status: "ok" });
  untilStatusSays(world, undefined);
  expect(world.ask({ op: "get", key: "session" })).toMatchObject({ code: "NOT_FOUND" });
  expect(world.ask({ op: "get", key: "new" })).toMatchObject({ value: "x" });
});

test("a key that expires in an hour lives after all clocks were set back by a day, also under the next leader", () => {
  const world = cluster(2);
  const now = Math.ceil(world.nodes.get(ADDRESSES[0] ?? "")?.process.wallTime ?? 0);
  clocksJump(world, 24 * HOUR);
  world.runFor(3_000);
  clocksJump(world, -24 * HOUR);
  world.runFor(3_000);
  expect(world.ask({ op: "put", key: "offer", value: "x", expiresAt: now + HOUR })).toMatchObject({ status: "ok" });
  world.crashCoordinator();
  world.startCoordinator();
  world.runUntil(() => world.leader !== undefined);
  expect(world.ask({ op: "get", key: "offer" })).toMatchObject({ value: "x" });
});

test("one wrong clock changes nothing, and status names it", () => {
  const world = cluster(3);
  expect(world.ask({ op: "put", key: "session", value: "x", ttlMs: HOUR })).toMatchObject({ status: "ok" });
  clocksJump(world, 3 * HOUR, ADDRESSES.slice(2));
  untilStatusSays(world, "C is 3 h ahead: correct that, for example with NTP");
  world.runFor(10_000);
  expect(world.ask({ op: "get", key: "session" })).toMatchObject({ value: "x" });
});
