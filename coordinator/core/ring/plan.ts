// Decides where every slot should be. rebalance/change.ts compares that with the current members.
//
// A node that does not answer is not always replaced at once. Example: slot 7 is on A and B, and B
// is down. After some seconds the leader marks B as `away`, and A alone holds the slot, so that
// writes continue. After some minutes B is `replaced`, and another node gets a copy.

import { type ClusterState, majority, type Member, sealQuorum } from "../../../shared/model/cluster-state.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { forAllSlots, type Work } from "../work.ts";
import { place } from "./placement.ts";

/**
 * Returns the members that every slot should have. It starts from the placement for all live nodes
 * and then decides, slot by slot, what to do about nodes that do not answer.
 */
export function* targetPlacement(state: ClusterState): Work<(readonly NodeId[])[]> {
  const { rf: copies, seed } = state;
  const old = state.slots.map(({ members }) => members);
  const idsOf = (...states: readonly Member["state"][]): ReadonlySet<NodeId> =>
    new Set(state.members.filter((member) => states.includes(member.state)).map(({ id }) => id));
  const nodes = { absent: idsOf("away", "replaced"), replaced: idsOf("replaced"), leaving: idsOf("draining") };
  const members = state.members.filter(({ id }) => !nodes.replaced.has(id) && !nodes.leaving.has(id));
  const placed = yield* place({ old, members, copies, seed });
  // In a state of 0.6.0, all nodes may be draining.
  if (nodes.absent.size === 0) return members.length > 0 ? placed : old;
  return yield* forAllSlots((slot) => adjustForAbsentMembers(old[slot] ?? [], placed[slot] ?? [], copies, nodes));
}

/** The nodes that do not simply keep their slots. */
type SpecialNodes = Readonly<Record<"absent" | "replaced" | "leaving", ReadonlySet<NodeId>>>;

function adjustForAbsentMembers(
  old: readonly NodeId[],
  placed: readonly NodeId[],
  copies: number,
  nodes: SpecialNodes,
): readonly NodeId[] {
  const { absent, replaced, leaving } = nodes;
  const missing = Math.max(0, Math.min(copies, old.length) - placed.length);
  const keeping = old.filter((id) => replaced.has(id)).slice(0, missing);
  const list = preferPresentMembers([...placed, ...keeping], old, nodes);
  const present = list.filter((id) => !absent.has(id));
  // An absent member cannot receive a copy. One of two leaves even if the slot is to grow (M11).
  const mayStay = (id: NodeId): boolean => !absent.has(id) || (old.includes(id) && old.length !== 2);
  if (present.length >= majority(list.length)) return list.every(mayStay) ? list : present;
  // Without the absent members there is no majority. Those that answer continue alone, if they are
  // enough to seal the slot (M2). But a node that is being removed first waits for its successor.
  const survivors = old.filter((id) => !absent.has(id));
  const losesCopy = present.length < survivors.length && survivors.some((id) => leaving.has(id));
  if (present.length > 0 && !losesCopy && survivors.length >= sealQuorum(old.length)) return present;
  // A node that is being removed cannot keep the slot. The absent members have to come back and
  // take it.
  return list.length > 0 && old.some((id) => leaving.has(id)) ? list : old;
}

/** If a slot has more copies than it needs, the ones on nodes that answer are kept. */
function preferPresentMembers(
  wanted: readonly NodeId[],
  old: readonly NodeId[],
  { absent, leaving }: SpecialNodes,
): readonly NodeId[] {
  if (old.length <= wanted.length) return wanted;
  const spare = old.filter((id) => !wanted.includes(id) && !absent.has(id) && !leaving.has(id));
  return wanted.map((id) => (absent.has(id) ? (spare.shift() ?? id) : id));
}

/** Another order of the same members is no difference. */
export function diffMembers(
  oldMembers: readonly NodeId[],
  newMembers: readonly NodeId[],
): Readonly<Record<"kept" | "added" | "removed", readonly NodeId[]>> {
  return {
    kept: newMembers.filter((id) => oldMembers.includes(id)),
    added: newMembers.filter((id) => !oldMembers.includes(id)),
    removed: oldMembers.filter((id) => !newMembers.includes(id)),
  };
}
