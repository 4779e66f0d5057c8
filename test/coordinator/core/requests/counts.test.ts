// The numbers of keys that `stats`, `keycount` and `plan` show. Storage nodes always know them.
import { expect, test } from "vitest";
import { PAGE_KEYS_MAX } from "../../../../shared/limits.ts";
import { World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const ADDRESSES = ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003"];
const KEYS = 60;

/** Three nodes with three copies of 60 keys. */
function cluster(seed: number): World {
  const world = new World(seed);
  for (const address of ADDRESSES) world.addNode(address);
  world.startCoordinator();
  for (const [index, address] of ADDRESSES.entries()) world.ask({ op: "addnode", node: "ABC".charAt(index), address });
  for (let index = 0; index < KEYS; index++) world.ask({ op: "put", key: `key ${index}`, value: "v" });
  return world;
}

test("stats and plan need no digests", () => {
  const world = cluster(71);
  world.network.intercept = ({ message }) => (JSON.stringify(message).includes('"digest"') ? "lost" : undefined);
  const askedAt = world.timers.now;
  expect(world.ask({ op: "stats" })).toMatchObject({ totalKeys: 3 * KEYS, distinctKeys: KEYS });
  const planned = world.ask({ op: "plan", change: { op: "addnode", node: "D", address: "127.0.0.1:5004" } });
  expect(planned["keys"]).toBeGreaterThan(KEYS / 2);
  expect(world.timers.now - askedAt).toBeLessThan(100);
});

test("stats says which nodes are missing in its totals, and which slots", () => {
  const world = cluster(72);
  expect(world.ask({ op: "stats" })).not.toHaveProperty("notes");
  world.crashNode("127.0.0.1:5003");
  expect(world.ask({ op: "stats" })).toMatchObject({
    totalKeys: 2 * KEYS,
    distinctKeys: KEYS,
    notes: ["C does not answer, so its copies are not counted"],
  });
  world.crashNode("127.0.0.1:5001");
  world.crashNode("127.0.0.1:5002");
  expect(world.ask({ op: "stats" })["notes"]).toContain(
    "64 slots have no copy on a node that answers, so their keys are not counted at all",
  );
});

test("keys that were deleted while a node was down are not counted when it is back", () => {
  const world = cluster(73);
  world.crashNode("127.0.0.1:5003");
  for (let index = 0; index < KEYS / 2; index++) world.ask({ op: "delete", key: `key ${index}` });
  world.startNode("127.0.0.1:5003");
  world.runUntil(() => {
    const stats = world.ask({ op: "stats" });
    expect(stats).toMatchObject({ distinctKeys: KEYS / 2 });
    return stats["totalKeys"] === (3 * KEYS) / 2 && stats["notes"] === undefined;
  });
});

/** Waits until the leader has compared the replicas. */
function keyCount(world: World): unknown {
  world.runUntil(() => world.ask({ op: "keycount" })["keys"] !== null);
  return world.ask({ op: "keycount" })["keys"];
}

test("keycount leaves out expired keys before they are deleted, unless they are too many to count", () => {
  const world = cluster(74);
  expect(keyCount(world)).toBe(KEYS);
  world.network.intercept = ({ message }) =>
    message["op"] !== "stats" && JSON.stringify(message).includes("expiredBy") ? "lost" : undefined;
  const putExpired = (prefix: string, count: number): void => {
    for (let index = 0; index < count; index++) world.ask({ op: "put", key: prefix + index, value: "v", ttlMs: 50 });
    world.runFor(100);
  };
  putExpired("few ", 10);
  expect(world.ask({ op: "stats" })).toMatchObject({ distinctKeys: KEYS + 10 });
  expect(keyCount(world)).toBe(KEYS);
  putExpired("many ", PAGE_KEYS_MAX);
  expect(world.ask({ op: "keycount" })).toMatchObject({ keys: null });
});

test("keycount is right or has no number, while a node catches up and while slots move", () => {
  const world = cluster(75);
  const isRightOrNull = (): boolean => {
    const { keys } = world.ask({ op: "keycount" });
    expect([KEYS / 2, null]).toContain(keys);
    return keys !== null;
  };
  world.crashNode("127.0.0.1:5003");
  for (let index = 0; index < KEYS / 2; index++) world.ask({ op: "delete", key: `key ${index}` });
  expect(isRightOrNull()).toBe(false);
  world.startNode("127.0.0.1:5003");
  world.runUntil(isRightOrNull);

  world.addNode("127.0.0.1:5004");
  let hasMoved = false;
  world.request({ op: "addnode", node: "D", address: "127.0.0.1:5004" }, () => (hasMoved = true));
  world.runUntil(() => isRightOrNull() && hasMoved);
  expect(keyCount(world)).toBe(KEYS / 2);
});
