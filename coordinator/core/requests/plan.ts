// Answers `plan`: what a change of topology would move. It changes nothing.

import { type ClusterState, effectiveCopies, memberOf, withPlacements } from "../../../shared/model/cluster-state.ts";
import { type Coroutine, gather, run, wait } from "../coroutine.ts";
import { KvError } from "../../../shared/errors.ts";
import type { TopologyChange } from "../../../shared/protocol/client-messages.ts";
import type { PlanAnswer } from "../../../shared/protocol/answers/rebalance.ts";
import type { Incarnation, NodeId } from "../../../shared/model/record.ts";
import type { Leader } from "../leader.ts";
import { finishChange, type NewNode, preview, underReplicationWarning } from "../rebalance/change.ts";
import { checkZone } from "../rebalance/spread-zones.ts";
import { askNodes, type SlotSize, type SlotSizes, slotSizes } from "../rebalance/slot-sizes.ts";
import { staleAdvice } from "../rebalance/stale-advice.ts";
import type { Move } from "../rebalance/steps.ts";
import { commandOf } from "../rebalance/progress.ts";
import { hasZones, zoneProblem } from "../ring/zone-report.ts";
import { countNotes } from "./status.ts";

/** How long a plan waits for a node that may not run yet. */
const IDENTIFY_MS = 500;

/**
 * What `addnode`, `removenode` or `setreplica` would move if it started now. Fails if the operation
 * itself would be refused. Does not check whether a new node answers.
 */
export function* plan(leader: Leader, change: TopologyChange): Coroutine<Omit<PlanAnswer, "id"> | KvError> {
  const added = yield* plannedZone(leader, change);
  if (added instanceof KvError) return added;
  const before = leader.state;
  const moves = yield* leader.topology.plan(before, change, added.node);
  if (moves instanceof KvError) return moves;
  const after = finishChange(preview(before, change, added.node), change);
  const zones = zoneProblem(withMoves(after, moves));
  const answers = yield* askNodes(leader.epoch, true);
  const { sizeOf, unknownSlots } = slotSizes(leader.epoch, answers);
  const ids = new Set([...before.members, ...after.members].map(({ id }) => id));
  const nodes = [...ids].map((id) => plannedNode(id, before, moves, sizeOf));
  return {
    status: "ok",
    command: commandOf(change),
    slots: moves.length,
    keys: nodes.reduce((sum, { keysIn }) => sum + keysIn, 0),
    bytes: nodes.reduce((sum, { bytesIn }) => sum + bytesIn, 0),
    copiesBefore: effectiveCopies(before.rf, before.members.length),
    copiesAfter: effectiveCopies(after.rf, after.members.length),
    nodes,
    notes: [
      ...notesOf(leader, before, change),
      ...[added.note, underReplicationWarning(after), zones].filter((note) => note !== undefined),
      ...countNotes(answers, unknownSlots),
    ],
  };
}

/**
 * If copies are placed by zones, a plan for another node needs its zone. The node is asked for it.
 * If it does not run yet, the plan takes the zone with the fewest nodes.
 */
function* plannedZone(
  leader: Leader,
  change: TopologyChange,
): Coroutine<{ readonly node?: NewNode; readonly note?: string } | KvError> {
  const { state } = leader;
  const { members } = state;
  if (change.op !== "addnode" || !hasZones(members) || memberOf(state, change.node)) return {};
  const { node, address } = change;
  const asked = run(leader.identify(address));
  const [found] = yield* wait(gather(leader.epoch.timers, [asked], IDENTIFY_MS, () => false));
  const incarnation = "" as Incarnation;
  if (found && !(found instanceof KvError)) {
    const { zone } = found;
    return zone === undefined ? (checkZone(state, node, zone) ?? {}) : { node: { incarnation, zone } };
  }
  const sizes = new Map<string, number>();
  for (const { zone = "" } of members) sizes.set(zone, (sizes.get(zone) ?? 0) + 1);
  const [[zone] = [""]] = [...sizes].toSorted(([, a], [, b]) => a - b);
  return { node: { incarnation, zone }, note: `${node} does not run yet: this plan takes it to be in zone ${zone}` };
}

function withMoves(state: ClusterState, moves: readonly Move[]): ClusterState {
  const { stamp } = state.slots[0]!;
  return withPlacements(state, new Map(moves.map(({ slot, members }) => [slot, { members, stamp }])));
}

/** What a node has before and after the moves, and what it receives and gives up. */
function plannedNode(
  id: NodeId,
  { slots }: ClusterState,
  moves: readonly Move[],
  sizeOf: SlotSizes["sizeOf"],
): PlanAnswer["nodes"][number] {
  const has = (slot: number): boolean => slots[slot]?.members.includes(id) === true;
  const added = moves.filter(({ slot, members }) => members.includes(id) && !has(slot));
  const removed = moves.filter(({ slot, members }) => !members.includes(id) && has(slot));
  const sum = (moved: readonly Move[], unit: keyof SlotSize): number =>
    moved.reduce((total, { slot }) => total + sizeOf(slot)[unit], 0);
  const slotsBefore = slots.filter(({ members }) => members.includes(id)).length;
  return {
    id,
    slotsBefore,
    slotsAfter: slotsBefore + added.length - removed.length,
    slotsIn: added.length,
    slotsOut: removed.length,
    keysIn: sum(added, "keys"),
    keysOut: sum(removed, "keys"),
    bytesIn: sum(added, "bytes"),
    bytesOut: sum(removed, "bytes"),
  };
}

/** What an operator should know before the change. */
function notesOf(leader: Leader, { members, operations, slots }: ClusterState, change: TopologyChange): string[] {
  const notes: string[] = [];
  if (change.op === "removenode" && hasZones(members)) {
    const zone = members.find(({ id }) => id === change.node)?.zone;
    const there = members.filter((member) => member.zone === zone).length;
    if (there === 1) notes.push(`${change.node} is the only node in zone ${zone}, so there is one zone less`);
  }
  if (operations.length > 0) {
    const count = operations.length === 1 ? "1 other operation has" : `${operations.length} other operations have`;
    notes.push(`${count} to finish first, so the numbers may change`);
  }
  if (change.op !== "removenode" || leader.epoch.peers.get(change.node)?.up === true) return notes;
  const only = slots.filter(({ members }) => members.length === 1 && members[0] === change.node).length;
  if (only > 0 && change.force !== true) {
    notes.push(`${only} slots have their only copy on ${change.node}, which is down: this would wait until it is back`);
  } else if (only > 0) {
    notes.push(`${only} slots have their only copy on ${change.node}, which is down: --force would lose their data`);
  }
  return [...notes, ...staleAdvice(leader.epoch, new Set([change.node]))];
}
