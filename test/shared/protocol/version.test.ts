// Which versions of the protocol each port speaks, and what it announces.
import { expect, test } from "vitest";
import { REVISION } from "../../../shared/protocol/version.ts";
import { World } from "../../simulation/world/world.ts";
import { NodeBench } from "../../support/node-bench.ts";
import { simulateSlots } from "../../simulation/mutants/switches.ts";

simulateSlots(64);

/** The hello of a client of the first release. */
const FIRST = { op: "hello", versions: [1, 1], compact: true };
/** Without them, clients of earlier releases would not use these features. */
const FLAGS = "compact encodedText anyText atomic relays reserves incrementRows atomicBounds sharesWatches";

test("a client of version 1 gets no compact lines, because they have fields that it does not know", () => {
  const world = new World(7);
  world.addNode("127.0.0.1:5001");
  world.startCoordinator();
  world.ask({ op: "addnode", node: "A", address: "127.0.0.1:5001" });
  expect(world.ask({ op: "hello", versions: [2, 2], compact: true })).toMatchObject({
    protocol: 2,
    revision: REVISION,
    ...Object.fromEntries(FLAGS.split(" ").map((flag) => [flag, true])),
  });
  const hello = world.ask(FIRST);
  expect(hello).toMatchObject({ protocol: 1, role: "leader" });
  expect(hello).not.toHaveProperty("compact");
});

test("a node speaks version 1 with clients, but not with coordinators, which would lose the expiry of values", () => {
  const node = NodeBench.member();
  expect(node.settle(FIRST)).toMatchObject({ status: "ok", protocol: 1, revision: REVISION, role: "node" });
  expect(node.settle({ op: "hello", versions: [1, 1] })).toMatchObject({ code: "UNSUPPORTED_PROTOCOL" });
});
