// The queue of topology operations has a limit, also if many clients ask concurrently.
import { expect, test } from "vitest";
import { TOPOLOGY_OPERATIONS_MAX } from "../../../../shared/limits.ts";
import { type Message, World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

test("operations that do not fit into the queue are refused, and the others are executed", () => {
  const world = new World(1);
  world.addNode("127.0.0.1:5001");
  world.startCoordinator();
  expect(world.ask({ op: "addnode", node: "A", address: "127.0.0.1:5001" })).toMatchObject({ phase: "done" });
  const last = new Map<number, Message>();
  const asked = TOPOLOGY_OPERATIONS_MAX + 4;
  for (let index = 0; index < asked; index++)
    world.request({ op: "setreplica", rf: 1 + (index % 3) }, (answer) => last.set(index, answer));
  const ended = ({ phase, status }: Message): boolean => phase === "done" || status === "error";
  world.runUntil(() => last.size === asked && [...last.values()].every(ended));
  const refused = [...last.values()].filter(({ code }) => code === "TOO_MANY_OPERATIONS");
  expect(refused).toHaveLength(4);
});
