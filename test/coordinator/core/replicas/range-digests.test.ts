// C13: a difference in a large slot is found without listing the slot. Whole clusters run on a
// virtual clock.
import { expect, test } from "vitest";
import { differingRanges } from "../../../../coordinator/core/replicas/range-digests.ts";
import { type Digest, EMPTY_DIGEST, toggle } from "../../../../shared/model/hash.ts";
import { type Message, World } from "../../../simulation/world/world.ts";
import { simulateParts, simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(1);
simulateParts(50);

const KEYS = 5_000;
/** Pages have 1,000 keys. */
const LISTED_MAX = 2_000;
const at = (id: string): string => `127.0.0.1:${5001 + "ABCD".indexOf(id)}`;
const keyOf = (n: number): string => `list~${String(n).padStart(6, "0")}`;

/** The parts of one node, by their last keys. */
function parts(
  ...rows: readonly (readonly [end: string | undefined, digest: number])[]
): Map<string | undefined, Digest> {
  return new Map(rows.map(([end, digest]) => [end, [digest, 0]]));
}

test("only parts that begin and end with the same keys everywhere are compared by their digests", () => {
  const whole = parts(["c", 1], ["m", 2], ["t", 4], [undefined, 8]);
  const rangesOf = (...nodes: readonly ReturnType<typeof parts>[]): unknown => differingRanges(nodes);
  const rest = (digest: number): Digest => toggle(EMPTY_DIGEST, [digest, 0]);
  expect(rangesOf(whole, whole, whole)).toEqual({ ranges: [], agreed: rest(15) });
  const changed = parts(["c", 1], ["m", 3], ["t", 4], [undefined, 9]);
  const ranges = [
    { after: "c", end: "m" },
    { after: "t", end: undefined },
  ];
  expect(rangesOf(whole, changed, whole)).toEqual({ ranges, agreed: rest(5) });
  const withoutM = parts(["c", 1], ["t", 4], [undefined, 8]);
  expect(rangesOf(whole, withoutM)).toEqual({ ranges: [{ after: "c", end: "t" }], agreed: rest(9) });
  expect(rangesOf(whole, parts([undefined, 15]))).toEqual({
    ranges: [{ after: undefined, end: undefined }],
    agreed: EMPTY_DIGEST,
  });
});

/** Three nodes have the same keys in one slot. D has none. */
function cluster(seed: number): World {
  const world = new World(seed, { maintenance: { awayAfterMs: 1e9, replaceAfterMs: 0 } });
  for (const id of "ABCD") world.addNode(at(id));
  world.startCoordinator();
  for (const id of "ABC")
    expect(world.ask({ op: "addnode", node: id, address: at(id) })).toMatchObject({ status: "ok" });
  const record = { version: [0, 1], origin: [0, 1], value: "x", operation: "", expiresAt: 0 } as const;
  for (const id of "ABC")
    for (let n = 0; n < KEYS; n++)
      world.nodes.get(at(id))?.disk.apply({ type: "write", slot: 0, key: keyOf(n), record });
  return world;
}

/** Loses everything that A gets, and counts the keys that it lists. */
function missWrite(world: World, key: string): () => number {
  let listed = 0;
  world.network.intercept = ({ to, message }) => (to === at("A") && "writes" in message ? "lost" : undefined);
  expect(world.ask({ op: "put", key, value: "new" })).toMatchObject({ status: "ok" });
  world.network.intercept = ({ from, to, message }) => {
    if (from === at("A") && to !== at("D"))
      for (const { entries } of (message["results"] ?? []) as readonly { readonly entries?: readonly unknown[] }[])
        listed += entries?.length ?? 0;
    return undefined;
  };
  return () => listed;
}

const valueAt = (world: World, id: string, key: string): unknown =>
  world.nodes.get(at(id))?.disk.register(0, key)?.value;

test.each(["a known", "an unknown"])("after %s missed write, few keys are listed", (name) => {
  const world = cluster(1);
  const listed = missWrite(world, keyOf(777));
  if (name === "an unknown") {
    world.crashCoordinator();
    world.startCoordinator();
  }
  world.runUntil(() => valueAt(world, "A", keyOf(777)) === "new", 120_000);
  expect(listed()).toBeGreaterThan(0);
  expect(listed()).toBeLessThan(LISTED_MAX);
});

test("if a node reports no parts, the whole slot is listed", () => {
  const world = cluster(1);
  const listed = missWrite(world, keyOf(777));
  const { intercept } = world.network;
  world.network.intercept = (passing) => {
    const results = (passing.message["results"] ?? []) as readonly Message[];
    if (passing.from === at("B")) for (const result of results) Reflect.deleteProperty(result, "parts");
    return intercept?.(passing);
  };
  world.runUntil(() => valueAt(world, "A", keyOf(777)) === "new", 120_000);
  expect(listed()).toBeGreaterThanOrEqual(KEYS);
});

test("M3: what a member has missed is found while the slot is held, and few keys are listed", () => {
  const world = cluster(1);
  expect(world.ask({ op: "addnode", node: "D", address: at("D") })).toMatchObject({ status: "ok" });
  const listed = missWrite(world, keyOf(777));
  let answer: Message | undefined;
  world.request({ op: "removenode", node: "C" }, (found) => (answer = found));
  world.runUntil(() => answer?.["done"] === true, 120_000);
  expect(world.coordinator?.state?.slots[0]?.members).toContain("D");
  expect(["A", "D"].map((id) => valueAt(world, id, keyOf(777)))).toEqual(["new", "new"]);
  expect(listed()).toBeLessThan(LISTED_MAX);
});

test("M1: if a page of a large copy is lost, the copy resumes after the last one", () => {
  const world = cluster(1);
  expect(world.ask({ op: "addnode", node: "D", address: at("D") })).toMatchObject({ status: "ok" });
  const begins: unknown[] = [];
  world.network.intercept = ({ to, message }) => {
    const [op] = (message["ops"] ?? []) as readonly Message[];
    if (to !== at("D") || op?.["op"] !== "pull") return undefined;
    begins.push(op["after"]);
    return begins.length === 3 ? "lost" : undefined;
  };
  expect(world.ask({ op: "removenode", node: "C" })).toMatchObject({ status: "ok" });
  expect(begins.filter((after) => after === undefined)).toHaveLength(1);
  expect(begins[3]).toEqual(begins[2]);
});
