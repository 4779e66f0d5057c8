// A new node takes the place of a dead one, although the leader has changed since: the new leader
// never reached the dead node. Whole clusters run on a virtual clock.
import { expect, test } from "vitest";
import { type Message, World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const at = (id: string): string => `127.0.0.1:${5001 + "ABCD".indexOf(id)}`;

/** Each of these nodes has a copy. B is dead, and the current leader has never seen it. */
function clusterWithoutB(nodes: string): World {
  const world = new World(1);
  for (const id of "ABCD") world.addNode(at(id));
  world.startCoordinator();
  for (const node of nodes) expect(world.ask({ op: "addnode", node, address: at(node) })["phase"]).toBe("done");
  expect(world.ask({ op: "put", key: "apple", value: "123" })["status"]).toBe("ok");
  world.crashNode(at("B"));
  world.crashCoordinator();
  world.startCoordinator();
  world.runUntil(() => world.leader !== undefined);
  return world;
}

test.each([
  ["of three, and then the operator removes the dead one", "ABC", true],
  ["of three, and the leader finds out by itself that it is dead", "ABC", false],
  ["of two, and then the operator removes the dead one", "AB", true],
])("a new node takes the place of one %s", (_name, nodes, isRemoved) => {
  const world = clusterWithoutB(nodes);
  const ended: string[] = [];
  const request = (message: Message): void =>
    world.request(message, ({ phase }) => void (phase === "done" && ended.push(String(message["op"]))));
  request({ op: "addnode", node: "D", address: at("D") });
  if (isRemoved) request({ op: "removenode", node: "B" });
  world.runUntil(() => ended.length === (isRemoved ? 2 : 1), 60_000);
  const slots = world.leader?.core?.state?.slots ?? [];
  expect(slots.every(({ members }) => members.toSorted().join("") === nodes.replace("B", "") + "D")).toBe(true);
  expect(world.ask({ op: "get", key: "apple" })["value"]).toBe("123");
});
