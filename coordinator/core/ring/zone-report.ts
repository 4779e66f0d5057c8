// Reports on zones for operators: what the loss of one would stop, and which nodes hold more than
// their share because of them.

import { type ClusterState, type Member, sealQuorum, votesNeeded } from "../../../shared/model/cluster-state.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { spreadOf, zoneGroups, zoneNumbers } from "./zones.ts";

type Nodes = Pick<ClusterState, "members" | "voters" | "slots" | "rf">;

/** Nodes that hold so much more than others of their weight are named. */
const OVERLOADED = 1.5;

/** Whether copies are placed by zones. */
export function hasZones(members: readonly Pick<Member, "zone">[]): boolean {
  return members.length > 0 && members.every(({ zone }) => zone !== undefined);
}

export interface ZoneLoss {
  readonly zone: string;
  /** Slots that could not be written without it until it is back. */
  readonly slotsStopped: number;
}

/** What would stop with each zone. Empty if not every node has a zone, or all have the same. */
export function zoneLosses(state: Nodes): ZoneLoss[] {
  return lossesOf(state).map(({ zone, slots }) => ({ zone, slotsStopped: slots.length }));
}

interface Loss {
  readonly zone: string;
  readonly slots: readonly number[];
  /** Whether no leader could be elected without it. */
  readonly hasVoters: boolean;
}

function lossesOf({ members, voters, slots }: Nodes): Loss[] {
  if (!hasZones(members)) return [];
  const zoneOf = new Map<string, string | undefined>(members.map(({ id, zone }) => [id, zone]));
  const names = [...new Set(members.map(({ zone = "" }) => zone))].toSorted();
  if (names.length === 1) return [];
  return names.map((zone) => {
    const isElsewhere = (id: string): boolean => zoneOf.get(id) !== zone;
    const hasVoters = voters.filter(({ id }) => isElsewhere(id)).length < (voters.length && votesNeeded(voters));
    const stopped = slots.flatMap(({ members: ids }, slot) => {
      // The others continue alone if they are enough to seal the slot (M2). A single copy stops
      // with its node, and no zone can change that.
      const isStopped = ids.length > 1 && ids.filter(isElsewhere).length < sealQuorum(ids.length);
      return isStopped || hasVoters ? [slot] : [];
    });
    return { zone, slots: stopped, hasVoters };
  });
}

/** What is wrong with the zones, and what to do. Undefined: nothing. */
export function zoneProblem(state: Nodes): string | undefined {
  const { members, slots } = state;
  const losses = lossesOf(state);
  const [worst] = losses.filter((loss) => loss.slots.length > 0).toSorted((a, b) => b.slots.length - a.slots.length);
  const texts = caseWarnings(members.map(({ zone }) => zone));
  if (worst) {
    const { zone, slots: stopped, hasVoters } = worst;
    const [slot = 0] = stopped;
    const there = slots[slot]?.members.filter((id) => members.some((one) => one.id === id && one.zone === zone)) ?? [];
    const why = hasVoters
      ? "because it has too many of the voters"
      : `such as slot ${slot} with copies on ${there.join(" and ")}`;
    const advice = canBeBetter(state) ? `Type setreplica ${state.rf} to spread them` : "Add nodes in another zone";
    const count = stopped.length === SLOTS ? "all" : `${stopped.length} of ${SLOTS}`;
    texts.push(`if ${zone} fails, ${count} slots refuse writes, ${why}. ${advice}`);
  }
  const overloaded = overloadedNodes(state);
  if (overloaded.length > 0) {
    const [holds, zones] = overloaded.length === 1 ? ["holds", "its zone has"] : ["hold", "their zones have"];
    texts.push(`${overloaded.join(" and ")} ${holds} more than others, because ${zones} few nodes`);
  }
  return texts.length > 0 ? texts.join(". ") : undefined;
}

/** Such names are probably a typing mistake, which puts two copies of a key into one real zone. */
export function caseWarnings(zones: readonly (string | undefined)[]): string[] {
  const names = [...new Set(zones.filter((zone) => zone !== undefined))].toSorted();
  return [...new Set(names.map((name) => name.toLowerCase()))]
    .map((lower) => names.filter((name) => name.toLowerCase() === lower))
    .filter((alike) => alike.length > 1)
    .map(
      (alike) =>
        `${alike.join(" and ")} differ only in case, but count as ${alike.length} zones. If they are one, restart their nodes with the same --zone`,
    );
}

/** Whether another placement on the same nodes would survive the loss of each zone. */
function canBeBetter({ members, rf }: Nodes): boolean {
  const copies = Math.min(rf, members.length);
  const sizes = zoneGroups(zoneNumbers(members)).map(({ length }) => length);
  return copies - spreadOf(sizes, copies).most >= sealQuorum(copies);
}

function overloadedNodes({ members, slots }: Nodes): string[] {
  if (!hasZones(members)) return [];
  const held = new Map<string, number>();
  for (const { members: ids } of slots) for (const id of ids) held.set(id, (held.get(id) ?? 0) + 1);
  const loadOf = ({ id, weight }: Member): number => (held.get(id) ?? 0) / weight;
  const loads = members.map(loadOf).toSorted((a, b) => a - b);
  const usual = loads[Math.floor((loads.length - 1) / 2)] ?? 0;
  return members.filter((member) => usual > 0 && loadOf(member) > OVERLOADED * usual).map(({ id }) => id);
}
