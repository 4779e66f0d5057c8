import { expect, test } from "vitest";
import type { NodeId } from "../../../../shared/model/record.ts";
import { addMembers } from "../../../simulation/world/members.ts";
import { World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const LEADER = "127.0.0.1:7401";
const B = "127.0.0.1:5002";

function threeNodes(seed: number, notices: string[]): World {
  const world = new World(seed, { trace: (text) => void notices.push(text) });
  for (const port of [5001, 5002, 5003]) world.addNode(`127.0.0.1:${port}`);
  world.startCoordinator();
  addMembers(world, 3);
  return world;
}

function stateOf(world: World, id: string): unknown {
  const { nodes } = world.ask({ op: "nodes" }) as unknown as { nodes: { id: string; state: string }[] };
  return nodes.find((node) => node.id === id)?.state;
}

test.each([1, 2, 3, 4, 5, 6])(
  "a node that hangs is not down at once, but within seconds, and up again when it resumes (seed %d)",
  (seed) => {
    const notices: string[] = [];
    const world = threeNodes(seed, notices);
    world.nodes.get(B)?.process.pause();
    // The answer waits a second for B. Whether B is suspect by then depends on the seed.
    expect(stateOf(world, "B")).toMatch(/^(?:up|suspect)$/);
    world.runFor(3_300);
    expect(stateOf(world, "B")).toBe("down");
    world.nodes.get(B)?.process.resume();
    world.runFor(1_500);
    expect(stateOf(world, "B")).toBe("up");
    expect(notices.filter((text) => text.includes(": node B"))).toHaveLength(2);
  },
);

test("a node that other nodes reach is suspect, but never down", () => {
  const world = threeNodes(2, []);
  world.network.block(B, LEADER);
  world.runFor(2_200);
  for (let second = 0; second < 10; second++) {
    expect(stateOf(world, "B")).toBe("suspect");
    world.runFor(1_000);
  }
  world.network.heal();
  world.runFor(2_000);
  expect(stateOf(world, "B")).toBe("up");
});

test("a leader that was stopped for a while does not report nodes as down", () => {
  const notices: string[] = [];
  const world = threeNodes(3, notices);
  const leader = world.coordinators.get(LEADER);
  leader?.process.pause();
  world.runFor(8_000);
  leader?.process.resume();
  world.runFor(3_000);
  expect(notices.filter((text) => text.includes("is down"))).toEqual([]);
  expect(notices.filter((text) => text.includes("this coordinator stalled"))).toHaveLength(1);
  expect(stateOf(world, "B")).toBe("up");
});

test.each(["ABC", "CDE"])("the witnesses are nodes that answer, also if the leader has lost %s of five", (lost) => {
  const world = new World(4);
  const addressOf = (id: string): string => `127.0.0.1:${5001 + "ABCDE".indexOf(id)}`;
  for (const id of "ABCDE") world.addNode(addressOf(id));
  world.startCoordinator();
  addMembers(world, 5);
  const core = world.leader!.core!;
  for (const id of lost) world.network.block(addressOf(id), LEADER);
  const states = new Set<unknown>();
  for (let step = 0; step < 40; step++) {
    world.runFor(100);
    for (const id of lost) states.add(core.stateOf(id as NodeId));
  }
  expect([...states]).toEqual(["up", "suspect"]);
});
