// Checks convergence: compares the replicas of a key on the disks of the simulated nodes.
import { effectiveCopies, majority, memberOf, type Placement } from "../../../shared/model/cluster-state.ts";
import { slotOf } from "../../../shared/model/hash.ts";
import { format, type NodeId, type StoredRecord, type WireValue, ZERO } from "../../../shared/model/record.ts";
import type { World } from "../world/world.ts";

/** Whether all members of the key's slot have the same version. False without a leader. */
export function isEqual(world: World, key: string): boolean {
  const replicas = replicasOf(world, key);
  return replicas !== undefined && new Set(replicas.map((record) => format(record?.version ?? ZERO))).size <= 1;
}

/**
 * Compares everything, not only the version (E1).
 * @returns a description of the difference
 */
export function differenceOf(world: World, key: string): string | undefined {
  const texts = new Set((replicasOf(world, key) ?? []).map((record) => JSON.stringify(record ?? null)));
  return texts.size <= 1 ? undefined : `E1: replicas of ${key} differ: ${[...texts].join(" and ")}`;
}

/**
 * The value on the first replica. Null: absent. Undefined: only a read can decide, because it
 * expires.
 */
export function heldForGood(world: World, key: string): WireValue | null | undefined {
  const record = replicasOf(world, key)?.[0];
  return record && record.expiresAt !== 0 ? undefined : (record?.value ?? null);
}

/** Whether the key can be read and written, although machines were lost permanently. */
export function isServed(world: World, key: string): boolean {
  const state = world.leader?.core?.state;
  const placement = state?.slots[slotOf(key, state.seed)];
  return placement !== undefined && liveMembers(world, placement).length >= majority(placement.members.length);
}

/**
 * Every slot that has a majority must have all copies that the machines allow.
 * @returns a description of the first that lacks one
 */
export function missingCopy(world: World): string | undefined {
  const state = world.leader?.core?.state;
  if (!state) return "no leader";
  const nodes = state.members.filter(({ address }) => !world.lost.has(address)).length;
  const copies = effectiveCopies(state.rf, nodes);
  for (const [slot, placement] of state.slots.entries()) {
    const { length } = liveMembers(world, placement);
    if (length >= majority(placement.members.length) && length < copies)
      return `slot ${slot} has ${length} copies, and could have ${copies}`;
  }
  return undefined;
}

function liveMembers({ leader, lost }: World, { members }: Placement): readonly NodeId[] {
  const state = leader?.core?.state;
  return members.filter((id) => state && !lost.has(memberOf(state, id)?.address ?? ""));
}

function replicasOf(world: World, key: string): readonly (StoredRecord | undefined)[] | undefined {
  const state = world.leader?.core?.state;
  if (!state) return undefined;
  const slot = slotOf(key, state.seed);
  const members = state.slots[slot]?.members ?? [];
  return members.map((id) => world.nodes.get(memberOf(state, id)?.address ?? "")?.disk.register(slot, key));
}

/** @returns a description of the first member for which the leader has a wrong address */
export function wrongAddress({ leader, nodes }: World): string | undefined {
  for (const { id, address, incarnation } of leader?.core?.state?.members ?? []) {
    const [actual] =
      [...nodes].find(([, { disk }]) => !disk.isCopy && disk.control.identity.incarnation === incarnation) ?? [];
    if (actual !== undefined && actual !== address) return `V6: ${id} is at ${actual}, not at ${address}`;
  }
  return undefined;
}

/** V5: whether two nodes are the only voters, so that neither may fail. */
export function lacksThirdVote({ leader, lost }: World): boolean {
  const { members = [], voters = [] } = leader?.core?.state ?? {};
  return lost.size === 0 && members.length === 2 && voters.length === 2;
}

/**
 * M10: a node that has joined stays a member while it has that disk.
 * @param removed The nodes that an operator has asked to remove.
 */
export function droppedNode({ leader, nodes, joined }: World, removed: ReadonlySet<unknown>): string | undefined {
  const members = leader?.core?.state?.members;
  for (const { disk } of nodes.values()) {
    const { id } = disk.control.identity;
    if (joined.has(disk) && !removed.has(id) && members?.every((member) => member.id !== id) === true)
      return `M10: ${id} has joined, and is no member, although no operator has removed it`;
  }
  return undefined;
}
