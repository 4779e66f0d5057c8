// M8: when zones take effect, which nodes are refused, and what operators read.
import { beforeEach, expect, test } from "vitest";
import { type Message, World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

/** Longer than a leader needs to detect new zones, and to move all slots. */
const SETTLED_MS = 10_000;

beforeEach(() => simulateSlots(64));

const addressOf = (id: string): string => `127.0.0.1:${5001 + id.charCodeAt(0) - 65}`;

/** A cluster of the nodes A, B, C, … in these zones. A dot: none. */
function clusterIn(zones: string): World {
  const world = new World(1);
  world.startCoordinator();
  for (const [index, zone] of zones.split("").entries()) {
    const id = String.fromCharCode(65 + index);
    world.addNode(addressOf(id), zone === "." ? undefined : zone);
    expect(add(world, id)).toMatchObject({ status: "ok" });
  }
  world.runFor(SETTLED_MS);
  return world;
}

function add(world: World, id: string): Message {
  return world.ask({ op: "addnode", node: id, address: addressOf(id) });
}

function restart(world: World, id: string, zone: string | undefined): void {
  const node = world.nodes.get(addressOf(id))!;
  world.crashNode(addressOf(id));
  node.zone = zone;
  world.startNode(addressOf(id));
  world.runFor(SETTLED_MS);
}

/** The members of each slot, as text. */
function placed(world: World): string[] {
  return world.leader!.core!.state!.slots.map(({ members }) => members.toSorted().join(""));
}

/** How many slots have two copies in one of the zones, which are lists of nodes. */
function sharing(world: World, ...zones: readonly string[]): number {
  const inside = (zone: string, members: string): number => members.split("").filter((id) => zone.includes(id)).length;
  return placed(world).filter((members) => zones.some((zone) => inside(zone, members) > 1)).length;
}

test("copies move once, when the last node has its zone, and only copies that share one", () => {
  const world = clusterIn("......");
  const before = placed(world);
  const shared = sharing(world, "AD", "BE", "CF");
  expect(shared).toBeGreaterThan(0);
  for (const [index, id] of "ABCDE".split("").entries()) restart(world, id, "xyz"[index % 3]);
  expect(placed(world)).toEqual(before);
  expect(world.ask({ op: "status" })["zoneProblem"]).toBe(
    "zones have no effect yet, because F has none. Start it with --zone",
  );
  restart(world, "F", "z");
  expect(sharing(world, "AD", "BE", "CF")).toBe(0);
  expect(placed(world).filter((members, slot) => members !== before[slot]).length).toBe(shared);
  const status = world.ask({ op: "status" });
  expect(status["zones"]).toEqual(["x", "y", "z"].map((zone) => ({ zone, slotsStopped: 0 })));
  expect(status).not.toHaveProperty("zoneProblem");
});

test("a node that comes back with another zone moves copies, and without one it keeps its zone", () => {
  const world = clusterIn("xyzxyz");
  const before = placed(world);
  restart(world, "F", undefined);
  expect(placed(world)).toEqual(before);
  restart(world, "F", "x");
  expect(sharing(world, "ADF", "BE", "C")).toBe(0);
});

test("two zones for three copies: both have some, and status says what the loss of one stops", () => {
  const world = clusterIn("xxyy");
  expect(sharing(world, "AB", "CD")).toBe(64);
  expect(placed(world).every((members) => /[AB]/.test(members) && /[CD]/.test(members))).toBe(true);
  expect(world.ask({ op: "status" })["zoneProblem"]).toMatch(/^if [xy] fails, .* slots refuse writes, .*Add nodes/);
});

test("zones that differ only in case get a warning, also before they have an effect, and in a plan", () => {
  const warning =
    "X and x differ only in case, but count as 2 zones. If they are one, restart their nodes with the same --zone";
  const world = clusterIn("xX.");
  expect(world.ask({ op: "status" })["zoneProblem"]).toContain(`Start it with --zone. ${warning}`);
  restart(world, "C", "z");
  expect(world.ask({ op: "status" })["zoneProblem"]).toBe(warning);
  restart(world, "B", "y");
  expect(world.ask({ op: "status" })).not.toHaveProperty("zoneProblem");
  world.addNode(addressOf("D"), "X");
  const change = { op: "addnode", node: "D", address: addressOf("D") };
  expect(world.ask({ op: "plan", change })["notes"]).toEqual([warning]);
});

test("a node without a zone is refused if all others have one", () => {
  const world = clusterIn("xyz");
  world.addNode(addressOf("D"));
  expect(add(world, "D")).toMatchObject({
    code: "BAD_REQUEST",
    message: "node D has no zone, but all others have one. Start it with --zone",
  });
});

test("a plan knows the zone of a node that runs, and says which one it takes otherwise", () => {
  const world = clusterIn("xyzx");
  const plan = (change: Message): unknown => world.ask({ op: "plan", change })["notes"];
  world.addNode(addressOf("E"), "y");
  expect(plan({ op: "addnode", node: "E", address: addressOf("E") })).toEqual([
    "C holds more than others, because its zone has few nodes",
  ]);
  expect(plan({ op: "addnode", node: "F", address: addressOf("F") })).toContain(
    "F does not run yet: this plan takes it to be in zone y",
  );
  expect(plan({ op: "removenode", node: "C" })).toContain("C is the only node in zone z, so there is one zone less");
});
