// How an operation changes the cluster state, and how much one batch moves.
import { expect, test } from "vitest";
import { beginChange, nextBatch } from "../../../../coordinator/core/rebalance/change.ts";
import type { ClusterState, TopologyOperation } from "../../../../shared/model/cluster-state.ts";
import type { NodeId } from "../../../../shared/model/record.ts";

const moves = Array.from({ length: 4096 }, (_, slot) => ({ slot }));
const of =
  (keys: number, bytes = 0) =>
  () => ({ keys, bytes });

test("a batch takes all empty slots, and other slots up to the limit of keys", () => {
  expect(nextBatch(moves, of(0), false)).toEqual(moves);
  const odd = (slot: number) => ({ keys: slot % 2 === 1 ? 100 : 0, bytes: 0 });
  const batch = nextBatch(moves, odd, false);
  expect(batch.filter(({ slot }) => slot % 2 === 0)).toHaveLength(2048);
  expect(batch.filter(({ slot }) => slot % 2 === 1)).toHaveLength(200);
});

test("a batch is limited by keys, bytes and slots with data", () => {
  expect(nextBatch(moves, of(50), false)).toHaveLength(400);
  expect(nextBatch(moves, of(1, 1024 * 1024), false)).toHaveLength(16);
  expect(nextBatch(moves, of(1), false)).toHaveLength(512);
});

test("the first batch of an operation is small", () => {
  expect(nextBatch(moves, of(50), true)).toHaveLength(20);
});

test("a batch has at least one slot, however large that is", () => {
  expect(nextBatch(moves, of(10_000_000), true)).toEqual([{ slot: 0 }]);
  expect(nextBatch([], of(1), true)).toEqual([]);
});

test("a node that dies while it is removed, and comes back, is still removed", () => {
  const removal = { id: "1", change: { op: "removenode", node: "A" }, begun: true } as TopologyOperation;
  const members = [{ id: "A", state: "replaced" }] as unknown as ClusterState["members"];
  const back = { op: "replace", node: "A" as NodeId, as: "up" } as const;
  const stateOf = (operations: readonly TopologyOperation[]): string | undefined =>
    beginChange({ members, operations } as ClusterState, "2", back).members[0]?.state;
  expect(stateOf([removal])).toBe("draining");
  expect(stateOf([{ ...removal, begun: false }])).toBe("up");
});

test("a node whose removal has begun keeps no slots as one that is away (seed 1935189900)", () => {
  const removal = { id: "1", change: { op: "removenode", node: "A" }, begun: true } as TopologyOperation;
  const members = [{ id: "A", state: "draining" }] as unknown as ClusterState["members"];
  const away = { op: "replace", node: "A" as NodeId, as: "away" } as const;
  const stateOf = (operations: readonly TopologyOperation[]): string | undefined =>
    beginChange({ members, operations } as ClusterState, "2", away).members[0]?.state;
  expect(stateOf([removal])).toBe("draining");
  expect(stateOf([{ ...removal, begun: false }])).toBe("away");
});

test("a node whose removal has begun keeps draining if a queued operation then replaces it", () => {
  const operations = [{ id: "1", change: { op: "removenode", node: "A" }, begun: true }];
  const state = { members: [{ id: "A", state: "draining" }], operations } as unknown as ClusterState;
  const { members } = beginChange(state, "2", { op: "replace", node: state.members[0]!.id, as: "replaced" });
  expect(members[0]?.state).toBe("draining");
});
