// What happens to the slots of a node that does not answer, and of one that comes back. Whole
// clusters run on a virtual clock.

import { expect, test } from "vitest";
import type { NodeId } from "../../../../shared/model/record.ts";
import { SLOTS } from "../../../../shared/limits.ts";
import { movesForChange, allMoves } from "../../../../coordinator/core/rebalance/change.ts";
import { targetPlacement } from "../../../../coordinator/core/ring/plan.ts";
import { atOnce } from "../../../../coordinator/core/work.ts";
import { World, type WorldOptions } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const PORTS = [5001, 5002, 5003, 5004];
const at = (index: number): string => `127.0.0.1:${PORTS[index] ?? 0}`;

function cluster(
  seed: number,
  size: { readonly nodes: number; readonly copies: number },
  options: WorldOptions = {},
): World {
  const world = new World(seed, options);
  for (let index = 0; index < size.nodes; index++) world.addNode(at(index));
  world.startCoordinator();
  for (let index = 0; index < size.nodes; index++) {
    expect(world.ask({ op: "addnode", node: "ABCD"[index], address: at(index) })).toMatchObject({ phase: "done" });
    if (index === 0 && size.copies !== 3) world.ask({ op: "setreplica", rf: size.copies });
  }
  return world;
}

function put(world: World, label: string): void {
  for (let index = 0; index < 20; index++)
    expect(world.ask({ op: "put", key: `key ${index}`, value: `${label} ${index}` })).toMatchObject({ status: "ok" });
}

function expectAll(world: World, label: string): void {
  for (let index = 0; index < 20; index++)
    expect(world.ask({ op: "get", key: `key ${index}` })).toMatchObject({ value: `${label} ${index}` });
}

/** How many slots have how many members. */
function copiesOf(world: World): number[] {
  const sizes = world.coordinator?.state?.slots.map(({ members }) => members.length) ?? [];
  return [...new Set(sizes)].toSorted((a, b) => a - b);
}

function slotsOf(world: World, id: string): number {
  return world.coordinator?.state?.slots.filter(({ members }) => members.some((member) => member === id)).length ?? -1;
}

test("M2: with two copies on two nodes, either may die: the other one continues after ten seconds, until it returns", () => {
  const world = cluster(1, { nodes: 2, copies: 2 });
  put(world, "first");
  world.crashNode(at(1));
  world.runFor(10_000);
  expectAll(world, "first");
  put(world, "second");
  expect(world.ask({ op: "status" })).toMatchObject({ underReplicatedSlots: SLOTS });
  world.startNode(at(1));
  world.runUntil(() => copiesOf(world).join() === "2" && world.coordinator?.state?.operations.length === 0, 30_000);
  world.runUntil(() => world.coordinator?.state?.members.every(({ state }) => state === "up") === true, 30_000);
  world.crashNode(at(0));
  world.runFor(10_000);
  expectAll(world, "second");
});

test("a new leader, too, gives a returning node its slots back", () => {
  const world = cluster(2, { nodes: 2, copies: 2 });
  put(world, "kept");
  world.crashNode(at(1));
  world.runUntil(() => copiesOf(world).join() === "1", 12_000);
  world.crashCoordinator();
  world.startCoordinator();
  world.runUntil(() => world.coordinator?.role === "leader", 20_000);
  expectAll(world, "kept");
  world.startNode(at(1));
  world.runUntil(() => copiesOf(world).join() === "2" && world.coordinator?.state?.operations.length === 0, 30_000);
  expectAll(world, "kept");
});

test("--replace-after: other nodes take over the slots of a dead node, and give them back when it returns", () => {
  const world = cluster(3, { nodes: 4, copies: 3 }, { maintenance: { replaceAfterMs: 20_000 } });
  put(world, "kept");
  const before = slotsOf(world, "D");
  world.crashNode(at(3));
  world.runFor(15_000);
  expect(slotsOf(world, "D")).toBe(before);
  world.runUntil(() => slotsOf(world, "D") === 0 && world.coordinator?.state?.operations.length === 0, 60_000);
  expect(copiesOf(world)).toEqual([3]);
  expectAll(world, "kept");
  world.startNode(at(3));
  world.runUntil(() => slotsOf(world, "D") === before && world.coordinator?.state?.operations.length === 0, 60_000);
  expectAll(world, "kept");
});

test("--replace-after: a dead node keeps slots that no other node can take, and with 0 it keeps all", () => {
  const world = cluster(4, { nodes: 3, copies: 3 }, { maintenance: { replaceAfterMs: 10_000 } });
  world.crashNode(at(2));
  world.runFor(30_000);
  expect(slotsOf(world, "C")).toBe(SLOTS);
  const off = cluster(5, { nodes: 4, copies: 3 }, { maintenance: { replaceAfterMs: 0 } });
  const before = slotsOf(off, "D");
  off.crashNode(at(3));
  off.runFor(60_000);
  expect(slotsOf(off, "D")).toBe(before);
});

test("the last node that answers cannot be removed until another one is back, and then nothing is lost", () => {
  const world = cluster(6, { nodes: 2, copies: 2 });
  put(world, "kept");
  world.crashNode(at(1));
  world.runUntil(() => copiesOf(world).join() === "1", 12_000);
  let answer: Readonly<Record<string, unknown>> = {};
  world.request({ op: "removenode", node: "A" }, (said) => (answer = said));
  world.runFor(10_000);
  expect(answer).not.toMatchObject({ done: true });
  expectAll(world, "kept");
  world.startNode(at(1));
  world.runUntil(() => answer["done"] === true, 60_000);
  expect(answer).toMatchObject({ phase: "done" });
  world.crashNode(at(0));
  expectAll(world, "kept");
  expect(world.coordinator?.state?.members.map(({ id }) => id)).toEqual(["B"]);
});

test("a replaced node that returns helps a waiting removenode at once, whatever else is queued (seed 417971)", () => {
  const world = cluster(9, { nodes: 2, copies: 2 }, { maintenance: { awayAfterMs: 60_000, replaceAfterMs: 5_000 } });
  put(world, "kept");
  world.crashNode(at(1));
  const b = (): string | undefined => world.coordinator?.state?.members.find(({ id }) => id === "B")?.state;
  world.runUntil(() => b() === "replaced" && world.coordinator?.state?.operations.length === 0, 60_000);
  expect(world.ask({ op: "setreplica", rf: 1 })).toMatchObject({ phase: "done" });
  let answer: Readonly<Record<string, unknown>> = {};
  world.request({ op: "removenode", node: "A" }, (said) => (answer = said));
  world.runFor(5_000);
  expect(answer).toEqual({});
  expect(slotsOf(world, "A")).toBe(SLOTS);
  world.startNode(at(1));
  world.runUntil(() => answer["done"] === true, 60_000);
  expect(answer).toMatchObject({ phase: "done" });
  world.runUntil(() => world.coordinator?.state?.operations.length === 0, 60_000);
  expectAll(world, "kept");
  expect(world.coordinator?.state?.members).toMatchObject([{ id: "B", state: "up" }]);
});

test("a slot with more copies than necessary drops the one that is away, and moves nothing", () => {
  const world = cluster(7, { nodes: 4, copies: 4 });
  expect(world.ask({ op: "setreplica", rf: 4 })).toMatchObject({ phase: "done" });
  expect(copiesOf(world)).toEqual([4]);
  const state = world.coordinator?.state;
  if (!state) throw new Error("there is no leader");
  const members = state.members.map((member) => (member.id === "D" ? { ...member, state: "away" as const } : member));
  for (const list of atOnce(targetPlacement({ ...state, rf: 3, members })))
    expect([...list].toSorted()).toEqual(["A", "B", "C"]);
});

test("replacing a node moves only the slots that it has, because other moves might need it (seed 61383)", () => {
  const state = cluster(8, { nodes: 3, copies: 3 }).coordinator?.state;
  const [a, ...others] = state?.members ?? [];
  if (!state || !a) throw new Error("there is no leader");
  // The state after an addnode that was cancelled before anything moved.
  const d = { ...a, id: "D" as NodeId, address: at(3) };
  const change = { op: "replace", node: a.id, as: "away" } as const;
  const left = { ...state, members: [{ ...a, state: "away" as const }, ...others, d] };
  expect(atOnce(allMoves(left)).some(({ members }) => members.includes(a.id))).toBe(true);
  expect(atOnce(movesForChange(left, change)).some(({ members }) => members.includes(a.id))).toBe(false);
  expect(atOnce(movesForChange(left, { ...change, as: "up" }))).toEqual(atOnce(allMoves(left)));
});

test("slots that moved while a node was away get their last copy when it is replaced (seed 7302276)", () => {
  const state = cluster(8, { nodes: 4, copies: 3 }).coordinator?.state;
  const [a, ...others] = state?.members ?? [];
  if (!state || !a) throw new Error("there is no leader");
  const slots = state.slots.map((slot) => ({ ...slot, members: slot.members.filter((id) => id !== a.id) }));
  const short = slots.flatMap(({ members }, slot) => (members.length < 3 ? [slot] : []));
  const without = { ...state, slots, members: [{ ...a, state: "replaced" as const }, ...others] };
  const moves = atOnce(movesForChange(without, { op: "replace", node: a.id, as: "replaced" }));
  expect(short.length).toBeGreaterThan(0);
  expect(moves.map(({ slot }) => slot)).toEqual(short);
  expect(atOnce(movesForChange(without, { op: "replace", node: a.id, as: "away" }))).toEqual([]);
});

test("another order of a slot's members is no move", () => {
  const state = cluster(9, { nodes: 4, copies: 3 }).coordinator?.state;
  if (!state) throw new Error("there is no leader");
  const slots = state.slots.map((placement) => ({ ...placement, members: placement.members.toReversed() }));
  expect(atOnce(allMoves({ ...state, slots }))).toEqual([]);
});
