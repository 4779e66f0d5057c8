// Counts of a partition, in a simulated cluster whose parts have about eight keys.
import fc from "fast-check";
import { expect, test } from "vitest";
import { A, B, C, ScriptedCluster, step, writes } from "../../../simulation/scripts/script.ts";
import type { Message } from "../../../simulation/world/network.ts";
import { LONG } from "../../../support/long.ts";

const COUNT = { op: "scan", count: true, prefix: "list~" };
const sortKey = (n: number): string => String(n).padStart(3, "0");
const keyOf = (n: number): string => `list~${sortKey(n)}`;

function clusterWith(keys: number, fields: Message = {}, setup = {}): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), { partKeys: 8, ...setup });
  const puts = Array.from({ length: keys }, (_, n) =>
    cluster.send({ op: "put", key: keyOf(n), value: "v", ...fields }),
  );
  for (const answer of puts) expect(answer()).toMatchObject({ status: "ok" });
  cluster.world.runFor(50);
  return cluster;
}

function count(cluster: ScriptedCluster, fields: Message = {}): number {
  const { count: keys, cursor } = cluster.must({ ...COUNT, ...fields });
  return (keys as number) + (cursor === undefined ? 0 : count(cluster, { ...fields, cursor }));
}

/** Collects the ranges that the leader asks nodes to count, and to list. */
function watchRanges({ world: { network } }: ScriptedCluster): { counted: Message[]; listed: Message[] } {
  const seen = { counted: [] as Message[], listed: [] as Message[] };
  const { intercept } = network;
  network.intercept = (passing) => {
    for (const { range } of (passing.message["ops"] ?? []) as { range?: Message }[])
      if (range) seen["countAt" in range ? "counted" : "listed"].push(range);
    return intercept?.(passing);
  };
  return seen;
}

test("equal replicas list nothing, and the second count takes one round", () => {
  const cluster = clusterWith(300);
  const seen = watchRanges(cluster);
  expect(count(cluster)).toBe(300);
  seen.counted.length = 0;
  expect(count(cluster)).toBe(300);
  expect([seen.counted.length, seen.listed.length]).toEqual([2, 0]);
});

test("only the part in which the replicas differ is scanned", () => {
  const cluster = clusterWith(300);
  const heal = cluster.drop(writes({ to: [B] }));
  cluster.must({ op: "put", key: keyOf(150), value: "new" });
  heal();
  cluster.world.crashNode(C);
  cluster.drop(step("digest")); // no anti-entropy
  const seen = watchRanges(cluster);
  expect(count(cluster)).toBe(300);
  const [{ from, to }] = seen.listed as [{ from: string; to: string }];
  expect([from > keyOf(130), to < keyOf(170), seen.listed.length]).toEqual([true, true, 2]);
});

test("a count is exact, whichever replicas have missed which writes", () => {
  const place = fc.nat(60);
  const write = fc.record({ place, isPut: fc.boolean(), missedBy: fc.constantFrom(A, B, C, "none") });
  const check = fc.record({ from: place, length: place, timeoutMs: fc.constantFrom(100, 2_000) });
  const property = fc.property(fc.array(fc.tuple(fc.array(write), check), { minLength: 3 }), (rounds) => {
    const cluster = clusterWith(40);
    const model = new Set(Array.from({ length: 40 }, (_, n) => n));
    for (const [changes, { from, length, timeoutMs }] of rounds) {
      for (const { place: n, isPut, missedBy } of changes) {
        const end = cluster.drop(writes({ to: [missedBy] }));
        cluster.must({ key: keyOf(n), ...(isPut ? { op: "put", value: "v" } : { op: "delete" }) });
        end();
        if (isPut) model.add(n);
        else model.delete(n);
      }
      const expected = [...model].filter((n) => n >= from && n < from + length).length;
      expect(count(cluster, { from: sortKey(from), to: sortKey(from + length), timeoutMs })).toBe(expected);
      expect(count(cluster)).toBe(model.size);
    }
  });
  fc.assert(property, { numRuns: LONG ? 40 : 10 });
});

test("a key stops counting when it expires, before it is deleted", () => {
  const cluster = clusterWith(50, { ttlMs: 5_000 });
  cluster.must({ op: "put", key: keyOf(20), value: "for good" });
  cluster.drop(writes());
  expect(count(cluster)).toBe(50);
  cluster.world.runFor(5_000);
  expect(count(cluster)).toBe(1);
});

test("a count stays exact while its slot moves, and continues under a new leader", () => {
  const cluster = clusterWith(200, {}, { members: 1, copies: 1 });
  for (const change of [
    { op: "addnode", node: "B", address: B },
    { op: "addnode", node: "C", address: C },
    { op: "removenode", node: "A" },
    { op: "setreplica", rf: 2 },
  ]) {
    let isDone = false;
    cluster.world.request(change, () => (isDone = true));
    const countUntilDone = (): boolean => (expect(count(cluster)).toBe(200), isDone);
    while (!countUntilDone());
  }
  // A few writes would only correct the cached parts.
  for (let round = 0; round < 130; round++)
    for (const n of [0, 50, 100]) cluster.must({ op: "put", key: keyOf(n), value: "not cached" });
  cluster.delay(5, ({ message }) => JSON.stringify(message).includes("countAt"));
  const { count: first, cursor } = cluster.must({ ...COUNT, timeoutMs: 1 });
  expect(cursor).toBeDefined();
  cluster.failOver();
  expect((first as number) + count(cluster, { cursor })).toBe(200);
});

test("a count passes over a silent replica, and fails without a quorum", () => {
  for (const node of [A, B, C]) {
    const cluster = clusterWith(50);
    cluster.drop(({ to, message }) => to === node && JSON.stringify(message).includes("list~"));
    expect(count(cluster, { to: sortKey(5) })).toBe(5);
    for (const other of [A, B]) cluster.world.crashNode(other);
    expect(cluster.ask(COUNT)).toMatchObject({ code: expect.stringMatching(/^NO_(QUORUM|LEADER)$/) });
  }
});

test("the leader refuses a prefix without a partition key, and a foreign cursor", () => {
  const cluster = clusterWith(0);
  for (const fields of [{ prefix: "list" }, { prefix: undefined }, { cursor: "other~1" }, { from: "b", to: "a" }])
    expect(cluster.ask({ ...COUNT, ...fields })).toMatchObject({ code: "BAD_REQUEST" });
});
