// The answers to `status` and `ops` while nodes are dead and after operations have ended. Whole
// clusters run on a virtual clock.
import { expect, test } from "vitest";
import { SLOTS } from "../../../../shared/limits.ts";
import { World, type Message } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const address = (port: number): string => `127.0.0.1:${port}`;

function cluster(seed: number): World {
  const world = new World(seed);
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
  expect(failed).toMatchObject({ phase: "failed", notes: [expect.stringContaining("no storage node answers")] });
  expect(grown).toMatchObject({ command: "setreplica 5", phase: "done" });
  expect(grown).not.toHaveProperty("notes");
  expect(grown?.["endedAgoMs"]).toBeGreaterThanOrEqual(60_000);
});
