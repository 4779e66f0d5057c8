// What the queue of topology operations allows, for each kind of operation that is already in it.
import { expect, test } from "vitest";
import type { Epoch } from "../../../../coordinator/core/epoch.ts";
import {
  checkQueue,
  finishChange,
  whyNotYet,
  withLeftOut,
  withOperation,
} from "../../../../coordinator/core/rebalance/change.ts";
import { checkRejoin, whyNeedless, withSequel } from "../../../../coordinator/core/rebalance/lost-disk.ts";
import { whyYielding } from "../../../../coordinator/core/rebalance/ready.ts";
import { TOPOLOGY_OPERATIONS_MAX } from "../../../../shared/limits.ts";
import type { ClusterState } from "../../../../shared/model/cluster-state.ts";
import type { NodeId } from "../../../../shared/model/record.ts";
import type { OperationChange } from "../../../../shared/protocol/topology-changes.ts";

const A = "A" as NodeId;
const ADD = { op: "addnode", node: A, address: "a:1" } as const;
const REMOVE = { op: "removenode", node: A } as const;
const FORCE = { ...REMOVE, force: true };
const REJOIN = { ...REMOVE, addition: ADD };
const DROP = { op: "replace", node: A, as: "away" } as const;
const RETURN = { ...DROP, as: "up" } as const;
const ZONES = { op: "zones", zones: {} } as const;

function stateWith(changes: readonly OperationChange[], fields: object = {}): ClusterState {
  const members = ["A", "B", "C"].map((id) => ({ id, state: "up" }));
  const empty = { members, slots: [{ members: ["A", "B", "C"] }], operations: [], nextOperation: 1, ...fields };
  return changes.reduce(withOperation, empty as unknown as ClusterState);
}

test("an operator's changes keep their order, before the leader's, but behind the first one", () => {
  const { operations } = stateWith([ZONES, DROP, ADD, RETURN, REMOVE]);
  expect(operations.map(({ id }) => id).join()).toBe("1,3,5,2,4");
});

test("the queue takes exactly its limit", () => {
  const codeAt = (length: number): unknown => checkQueue(stateWith(Array.from({ length }, () => ADD)))?.code;
  expect([codeAt(TOPOLOGY_OPERATIONS_MAX - 1), codeAt(TOPOLOGY_OPERATIONS_MAX)]).toEqual([
    undefined,
    "TOO_MANY_OPERATIONS",
  ]);
});

test("M11: an operation yields only to one that drops a dead node, unless it drops one itself", () => {
  const yields = (running: OperationChange, queued: OperationChange): boolean => {
    const state = stateWith([running, queued]);
    return whyYielding(state, state.operations[0]!) !== undefined;
  };
  const others = [
    yields(DROP, DROP),
    yields(ADD, RETURN),
    yields(ADD, { ...DROP, as: "replaced" }),
    yields(ADD, FORCE),
  ];
  expect([yields(ADD, DROP), yields(RETURN, DROP), ...others]).toEqual([true, true, false, false, false, false]);
});

test("a removal waits only while all other nodes are being removed", () => {
  const waits = (...states: string[]): boolean => {
    const state = stateWith([REMOVE], { members: states.map((own, at) => ({ id: "ABC"[at], state: own })) });
    return whyNotYet(state, state.operations[0]!) !== undefined;
  };
  expect([waits("up", "draining", "draining"), waits("up", "draining", "up"), waits("up")]).toEqual([
    true,
    false,
    false,
  ]);
});

test.each<[string, OperationChange[], unknown[]]>([
  ["none", [], [undefined, undefined, ADD]],
  ["a rejoin", [REJOIN], [undefined, undefined, ADD]],
  ["that of another node", [{ ...REMOVE, node: "B" as NodeId }], [undefined, undefined, ADD]],
  ["a plain one", [REMOVE], ["CANCELLED", "CANCELLED", undefined]],
  ["a forced one", [FORCE], ["NO_QUORUM", undefined, undefined]],
  ["a plain and a forced one", [REMOVE, FORCE], ["NO_QUORUM", undefined, undefined]],
])(
  "M10: whether a rejoin is refused, stopped or followed by its addition, if the removal is %s",
  (_what, changes, expected) => {
    const state = stateWith(changes);
    const epoch = { state, peers: { get: (id: NodeId) => ({ up: id !== A }) } } as unknown as Epoch;
    const sequel = withSequel(state, REJOIN, "add").operations[changes.length]?.change;
    expect([checkRejoin(epoch, A)?.code, whyNeedless(epoch, REJOIN)?.code, sequel]).toEqual(expected);
  },
);

test("M6: a node is left out since its first absence, until no slot has a last copy", () => {
  const timeOf = ({ members }: ClusterState): unknown[] => members.map(({ leftOutAt }) => leftOutAt);
  const none = [undefined, undefined, undefined];
  const pair = stateWith([], { slots: [{ members: ["A", "B"] }] });
  expect([withLeftOut(stateWith([]), DROP, 5), withLeftOut(pair, RETURN, 5)].map(timeOf)).toEqual([none, none]);
  const twice = withLeftOut(withLeftOut(pair, DROP, 5.5), DROP, 9);
  const single = { ...twice, slots: [...twice.slots, { members: ["B"] }] } as unknown as ClusterState;
  expect(timeOf(finishChange(single, RETURN))).toEqual([5, undefined, undefined]);
  expect(timeOf(finishChange(twice, RETURN))).toEqual(none);
});
