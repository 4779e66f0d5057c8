// `removenode --force` for nodes that are gone for good, together with most copies of some slots.
// Whole clusters run on a virtual clock.

import { expect, test } from "vitest";
import { SLOTS } from "../../../../shared/limits.ts";
import { type Message, World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const KEYS = Array.from({ length: 60 }, (_, index) => `key ${index}`);
const at = (id: string): string => `127.0.0.1:${5001 + "ABCDE".indexOf(id)}`;

function cluster(seed: number, copies: number): World {
  const world = new World(seed);
  for (const id of "ABCDE") world.addNode(at(id));
  world.startCoordinator();
  for (const id of "ABCDE")
    expect(world.ask({ op: "addnode", node: id, address: at(id) })).toMatchObject({ phase: "done" });
  expect(world.ask({ op: "setreplica", rf: copies })).toMatchObject({ status: "ok" });
  for (const key of KEYS) expect(world.ask({ op: "put", key, value: `of ${key}` })).toMatchObject({ status: "ok" });
  return world;
}

function crash(world: World, ids: string): void {
  for (const id of ids) world.crashNode(at(id));
  world.runFor(4_000); // until the leader calls them down
}

/** Removes a node by force, and returns a function that says whether that is done. */
function remove(world: World, node: string): () => boolean {
  let answer: Message | undefined;
  world.request({ op: "removenode", node, force: true }, (last) => (answer = last));
  return () => answer?.["phase"] === "done";
}

const readable = (world: World): string[] =>
  KEYS.filter((key) => world.ask({ op: "get", key })["value"] === `of ${key}`);

test("when two of three copies are lost, the slots continue with the one that is left", () => {
  const world = cluster(1, 3);
  crash(world, "DE");
  expect(readable(world).length).toBeLessThan(KEYS.length);
  const removals = [remove(world, "D"), remove(world, "E")];
  world.runUntil(() => removals.every((done) => done()));
  expect(readable(world)).toEqual(KEYS);
  const slots = world.coordinator?.state?.slots ?? [];
  expect(slots.filter(({ members }) => members.length === 3)).toHaveLength(SLOTS);
});

test("a node that is down, but was not removed, may have the latest write: its slots wait for it", () => {
  const world = cluster(2, 3);
  crash(world, "DE");
  const isRemoved = remove(world, "D");
  world.runFor(20_000);
  expect(isRemoved()).toBe(false);
  expect(world.ask({ op: "ops" })["operations"]).toContainEqual(
    expect.objectContaining({ phase: "waiting", notes: [expect.stringContaining("node E") as string] }) as Message,
  );
  world.startNode(at("E"));
  world.runUntil(isRemoved);
  expect(readable(world)).toEqual(KEYS);
});

test("a slot without any copy starts empty", () => {
  const world = cluster(3, 1);
  const kept = KEYS.length - Number((world.ask({ op: "nodes" })["nodes"] as Message[])[4]?.["keys"]);
  crash(world, "E");
  world.runUntil(remove(world, "E"));
  expect(readable(world)).toHaveLength(kept);
  for (const key of KEYS) expect(world.ask({ op: "put", key, value: "new" })).toMatchObject({ status: "ok" });
});

test("if the last other node is being removed already, the dead one is waited for", () => {
  const world = new World(4);
  for (const id of "AB") world.addNode(at(id));
  world.startCoordinator();
  for (const id of "AB") world.ask({ op: "addnode", node: id, address: at(id) });
  crash(world, "B");
  world.request({ op: "removenode", node: "A" }, () => undefined);
  const isRemoved = remove(world, "B");
  world.runFor(10_000);
  expect(isRemoved()).toBe(false);
  world.startNode(at("B"));
  world.runUntil(() => world.leader?.core?.state?.members.length === 1);
});
