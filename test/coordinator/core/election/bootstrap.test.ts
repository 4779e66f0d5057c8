// The first node: what happens if its answers are lost.

import { expect, test } from "vitest";
import { World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const NODE = "127.0.0.1:5001";

/** An empty node and a new coordinator. The first answers to `init` are lost. */
function worldLosing(answers: number, how: "silently" | "with the connection"): World {
  const world = new World(71);
  world.addNode(NODE);
  world.startCoordinator();
  const asked = new Set<unknown>();
  let left = answers;
  world.network.intercept = ({ from, message, connection }) => {
    if (message["op"] === "init") asked.add(message["id"]);
    else if (from === NODE && asked.has(message["id"]) && message["status"] === "ok" && left > 0) {
      asked.delete(message["id"]);
      left--;
      if (how === "with the connection") connection.break();
      return "lost";
    }
    return undefined;
  };
  return world;
}

test.each([
  [1, "silently"],
  [3, "silently"],
  [2, "with the connection"],
] as const)("C0: if %d answers to `init` are lost %s, there is still only one cluster", (answers, how) => {
  const world = worldLosing(answers, how);
  expect(world.ask({ op: "join", node: "A", address: NODE })).toMatchObject({ phase: "done", done: true });
  expect(world.ask({ op: "put", key: "a", value: "b" })).toMatchObject({ status: "ok" });
});

test("C0: addnode fails after a while if the node never answers", () => {
  const world = worldLosing(1_000, "silently");
  expect(world.ask({ op: "join", node: "A", address: NODE })).toMatchObject({ code: "NODE_UNREACHABLE" });
});

test("C0: if several nodes join a new coordinator at once, there is one cluster with all of them", () => {
  const world = new World(72);
  const nodes = ["A", "B", "C"].map((node, index) => ({ node, address: `127.0.0.1:500${index + 1}` }));
  for (const { address } of nodes) world.addNode(address);
  world.startCoordinator();
  let done = 0;
  for (const { node, address } of nodes) {
    world.request({ op: "join", node, address }, (answer) => {
      expect(answer["code"]).toBeUndefined();
      if (answer["done"] === true) done++;
    });
  }
  world.runUntil(() => done === 3, 60_000);
  const { nodes: members } = world.ask({ op: "status" }) as { nodes?: { id: string }[] };
  expect(members?.map(({ id }) => id).sort()).toEqual(["A", "B", "C"]);
});
