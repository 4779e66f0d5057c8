// Requests that the leader refuses at once, because too much is in flight or their deadline is
// over.
import { expect, test } from "vitest";
import { IN_FLIGHT_BYTES_MAX } from "../../../../shared/limits.ts";
import { addMembers } from "../../../simulation/world/members.ts";
import type { Message } from "../../../simulation/world/network.ts";
import { World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

function cluster(seed: number): World {
  simulateSlots(64);
  const world = new World(seed);
  for (const port of [5001, 5002, 5003]) world.addNode(`127.0.0.1:${port}`);
  world.startCoordinator();
  addMembers(world, 3);
  return world;
}

test("writes are refused without effect while the values in flight need too much memory", () => {
  const world = cluster(41);
  for (const port of [5002, 5003]) world.nodes.get(`127.0.0.1:${port}`)?.process.pause();
  const value = "v".repeat(1_000_000);
  const answers: Message[] = [];
  const count = Math.ceil(IN_FLIGHT_BYTES_MAX / value.length) + 5;
  for (let key = 0; key < count; key++)
    world.request({ op: "put", key: `k${key}`, value, timeoutMs: 5_000 }, (answer) => void answers.push(answer));
  world.runFor(100);
  expect(answers.length).toBeGreaterThanOrEqual(5);
  for (const answer of answers) expect(answer).toMatchObject({ code: "OVERLOADED", outcome: "failed" });
});

test("time in transit counts against the deadline", () => {
  const world = cluster(42);
  world.runFor(10_000);
  const put = { op: "put", key: "k", value: "v", timeoutMs: 1_000 };
  const { now } = world.timers;
  expect(world.ask({ ...put, sentAt: now })).toMatchObject({ status: "ok" });
  expect(world.ask({ ...put, sentAt: now - 5_000 })).toMatchObject({ code: "OVERLOADED", outcome: "failed" });
});
