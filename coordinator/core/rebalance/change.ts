// Defines what a topology operation (addnode, removenode, setreplica, replace) does to the cluster
// state: why it may be refused, how the state changes when it begins and ends, and which slots it
// moves. These are pure functions. topology.ts decides when they run.

import {
  type ClusterState,
  isAbsent,
  type Member,
  memberOf,
  type TopologyOperation,
} from "../../../shared/model/cluster-state.ts";
import { KvError } from "../../../shared/errors.ts";
import {
  FIRST_MOVE_KEYS_MAX,
  MOVE_BYTES_MAX,
  MOVE_KEYS_MAX,
  NODES_MAX,
  TOPOLOGY_OPERATIONS_MAX,
} from "../../../shared/limits.ts";
import type { TopologyChange } from "../../../shared/protocol/client-messages.ts";
import type { OperationChange } from "../../../shared/protocol/topology-changes.ts";
import { diffMembers, targetPlacement } from "../ring/plan.ts";
import type { Incarnation } from "../../../shared/model/record.ts";
import { atOnce, forAllSlots, type Work } from "../work.ts";
import type { SlotSize } from "./slot-sizes.ts";
import type { Move } from "./steps.ts";

/** Every slot with data lengthens the time for which the whole batch is held. */
const NONEMPTY_SLOTS_MAX = 512;

type AddNode = Extract<TopologyChange, { op: "addnode" }>;

/** Why the operation is refused. Undefined if it is allowed. */
export function checkChange(state: ClusterState, change: OperationChange): KvError | undefined {
  switch (change.op) {
    case "addnode":
      return checkAdd(state, change);
    case "removenode": {
      if (!memberOf(state, change.node)) return noSuchNode(state, change.node);
      if (state.members.length > 1) return undefined;
      return new KvError(
        "LAST_COPY",
        `${change.node} is the only node, and its data would be lost. Add another node first`,
      );
    }
    case "replace":
      return memberOf(state, change.node) ? undefined : noSuchNode(state, change.node);
    case "setreplica":
    case "zones":
      return undefined;
  }
}

/** Why the operation cannot begin while others have not ended. Undefined if it can. */
export function whyNotYet({ members }: ClusterState, { change, begun }: TopologyOperation): string | undefined {
  if (begun || change.op !== "removenode") return undefined;
  const others = members.filter(({ id }) => id !== change.node);
  if (others.length === 0 || others.some(({ state }) => state !== "draining")) return undefined;
  return "all other nodes are being removed already. Add a node first";
}

/** Why no operation can join the queue. Undefined if the queue has capacity. */
export function checkQueue({ operations: { length } }: ClusterState): KvError | undefined {
  if (length < TOPOLOGY_OPERATIONS_MAX) return undefined;
  const text = `${length} operations are waiting already. Try again when some have finished`;
  return new KvError("TOO_MANY_OPERATIONS", text);
}

function checkAdd(state: ClusterState, change: AddNode): KvError | undefined {
  const same = memberOf(state, change.node);
  const taken = state.members.find(({ address }) => address === change.address);
  if (same && same.address === change.address) {
    // The same command again. It resumes a cancelled operation, or changes the node's weight.
    const nothing = atOnce(allMoves(preview(state, change))).length === 0;
    return nothing ? new KvError("NODE_EXISTS", `node ${change.node} is already in the cluster`) : undefined;
  }
  if (same)
    return new KvError("NODE_EXISTS", `node ${change.node} already exists at ${same.address}. Choose another id`);
  if (taken) return new KvError("NODE_EXISTS", `${change.address} is already in the cluster as node ${taken.id}`);
  if (state.members.length < NODES_MAX) return undefined;
  return new KvError("BAD_REQUEST", `the cluster has ${NODES_MAX} nodes, which is the limit`);
}

export function noSuchNode(state: ClusterState, id: string): KvError {
  return new KvError(
    "NO_SUCH_NODE",
    `there is no node ${id}. The nodes are: ${state.members.map((member) => member.id).join(", ")}`,
  );
}

/** What a node has reported about itself. A plan does not know the incarnation. */
export type NewNode = Pick<Member, "incarnation" | "zone">;
const UNKNOWN_NODE: NewNode = { incarnation: "" as Incarnation };

/** @param added The node that `addnode` adds. */
export function beginChange(
  state: ClusterState,
  id: string,
  change: OperationChange,
  added: NewNode = UNKNOWN_NODE,
): ClusterState {
  const operations = state.operations.map((operation) =>
    operation.id === id ? { ...operation, begun: true, previousRf: state.rf } : operation,
  );
  if (change.op === "setreplica") return { ...state, rf: change.rf, operations };
  if (change.op === "zones") {
    const zoned = ({ id: node, zone }: Member): Pick<Member, "zone"> => {
      const reported = change.zones[node] ?? zone;
      return reported === undefined ? {} : { zone: reported };
    };
    return { ...state, members: state.members.map((member) => ({ ...member, ...zoned(member) })), operations };
  }
  if (change.op === "addnode") {
    const { node, address, weight } = change;
    const joining: Member = { id: node, address, weight: 1, state: "joining", ...added };
    const members = memberOf(state, node) ? state.members : [...state.members, joining];
    const weighted = members.map((member) =>
      member.id === node && weight !== undefined ? { ...member, weight } : member,
    );
    return { ...state, members: weighted, operations };
  }
  const becomes = stateDuring(change, operations);
  const members = state.members.map((member) => (member.id === change.node ? { ...member, state: becomes } : member));
  return { ...state, members, operations };
}

/** The state of the node that leaves, is absent, or is back. */
function stateDuring(
  change: Exclude<OperationChange, { op: "addnode" | "setreplica" | "zones" }>,
  operations: readonly TopologyOperation[],
): Member["state"] {
  const isRemoval = ({ op, node }: { readonly op: string; readonly node?: string }): boolean =>
    op === "removenode" && node === change.node;
  // Once its removal has begun, it drains: a node that is absent or back would keep its slots.
  const isLeaving = operations.some((other) => other.begun && isRemoval(other.change));
  return change.op === "removenode" || isLeaving ? "draining" : change.as;
}

export function finishChange(state: ClusterState, change: OperationChange): ClusterState {
  if (change.op === "removenode") {
    const members = state.members.filter(({ id }) => id !== change.node);
    return { ...state, members };
  }
  const hasLastCopies = state.slots.some(({ members }) => members.length === 1);
  const members = settledMembers(state).map((member) => {
    const { leftOutAt: _leftOutAt, ...refilled } = member;
    return hasLastCopies || isAbsent(member) ? member : refilled;
  });
  return { ...state, members };
}

/** M6: records when slots with two copies begin to do without a node. An earlier time stays. */
export function withLeftOut(state: ClusterState, change: OperationChange, time: number): ClusterState {
  if (change.op !== "replace" || change.as === "up") return state;
  if (!state.slots.some(({ members }) => members.length === 2 && members.includes(change.node))) return state;
  const members = state.members.map((member) =>
    member.id === change.node ? { leftOutAt: Math.floor(time), ...member } : member,
  );
  return { ...state, members };
}

/**
 * Joining and draining members become normal ones, unless an operation that has begun still needs
 * that. Absent members stay absent.
 */
export function settledMembers({ members, operations }: ClusterState): ClusterState["members"] {
  const open = new Set(operations.flatMap(({ change, begun }) => (begun && "node" in change ? [change.node] : [])));
  return members.map((member) =>
    (member.state === "joining" || member.state === "draining") && !open.has(member.id)
      ? { ...member, state: "up" }
      : member,
  );
}

/**
 * Queues a change, under the id `nextOperation`. One that a user asked for goes before those that
 * the leader started by itself, but not before the running one.
 */
export function withOperation(state: ClusterState, change: OperationChange): ClusterState {
  const { operations, nextOperation } = state;
  const operation: TopologyOperation = { id: String(nextOperation), change, begun: false, slotsTotal: 0 };
  const waiting = operations.findIndex((other, index) => index > 0 && isAutomatic(other.change) && !other.begun);
  const place = isAutomatic(change) || waiting < 0 ? operations.length : waiting;
  return { ...state, nextOperation: nextOperation + 1, operations: operations.toSpliced(place, 0, operation) };
}

export function withoutOperation(state: ClusterState, id: string): ClusterState {
  return { ...state, operations: state.operations.filter((operation) => operation.id !== id) };
}

/** The cluster state with which the operation would begin. */
export function preview(state: ClusterState, change: OperationChange, added?: NewNode): ClusterState {
  return beginChange(state, "", change, added);
}

/** Whether the leader has started it by itself. */
export function isAutomatic({ op }: OperationChange): boolean {
  return op === "replace" || op === "zones";
}

/** Every slot that is not where it should be, with the members that it should have. */
export function* allMoves(state: ClusterState): Work<Move[]> {
  const placement = yield* targetPlacement(state);
  const moves = yield* forAllSlots((slot) => {
    const members = placement[slot] ?? [];
    const { added, removed } = diffMembers(state.slots[slot]?.members ?? [], members);
    return added.length + removed.length > 0 ? [{ slot, members }] : [];
  });
  return moves.flat();
}

/**
 * The moves that belong to an operation. When the leader continues without a dead node, these are
 * only the slots that leave the node. Other moves may need that very node, and the operation would
 * wait for it. When other nodes replace it, slots that lack a copy get one, too: they may have
 * moved while it was away, and have kept its place free.
 */
export function* movesForChange(state: ClusterState, change: OperationChange): Work<Move[]> {
  const moves = yield* allMoves(state);
  if (change.op !== "replace" || change.as === "up") return moves;
  const { node, as } = change;
  return moves.filter(({ slot, members }) => {
    const { added, removed } = diffMembers(state.slots[slot]?.members ?? [], members);
    return removed.includes(node) || (as === "replaced" && added.length > 0 && removed.length === 0);
  });
}

/**
 * Takes the next moves to make together, at least one. A batch is limited by keys and bytes, so all
 * empty slots fit into one.
 * @param first The first batch of an operation is small, because much of the code then runs for the
 * first time and is slow.
 */
export function nextBatch<T extends { readonly slot: number }>(
  moves: readonly T[],
  sizeOf: (slot: number) => SlotSize,
  first: boolean,
): T[] {
  const keysMax = first ? FIRST_MOVE_KEYS_MAX : MOVE_KEYS_MAX;
  const batch: T[] = [];
  let keys = 0;
  let bytes = 0;
  let nonEmpty = 0;
  for (const move of moves) {
    const size = sizeOf(move.slot);
    const fits = keys + size.keys <= keysMax && bytes + size.bytes <= MOVE_BYTES_MAX && nonEmpty < NONEMPTY_SLOTS_MAX;
    if (size.keys > 0 && !fits && batch.length > 0) continue;
    batch.push(move);
    keys += size.keys;
    bytes += size.bytes;
    if (size.keys > 0) nonEmpty++;
  }
  return batch;
}

export function underReplicationWarning({ members, rf }: ClusterState): string | undefined {
  if (members.length >= rf) return undefined;
  return `under-replicated: ${members.length} of ${rf} copies, add ${rf - members.length} more node${rf - members.length === 1 ? "" : "s"}`;
}
