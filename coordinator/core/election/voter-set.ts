// Chooses the voters, and plans changes of their set (V5). One node votes alone. With two nodes,
// the coordinator has a tie-breaking vote, stored beside its cluster file, so that any one of the
// three may fail. With three or four nodes, three of them vote. With five or more, five.
//
// If nodes have zones, the voters are in different ones, as far as possible (M8).
//
// The set changes by one voter at a time, so that majorities of the old and the new set always
// overlap. Example: node C joins A and B. The set first grows to A, B, C and the coordinator, and
// then shrinks to A, B and C.

import { type ClusterState, type Member, type Voter, votesNeeded } from "../../../shared/model/cluster-state.ts";
import { VOTERS_MAX } from "../../../shared/limits.ts";
import { zoneNumbers } from "../ring/zones.ts";

export interface VoterConditions {
  /** A node that is being removed. */
  readonly leaving: string | undefined;
  /** Whether a voter answers. */
  readonly answers: (id: string) => boolean;
  /** This coordinator's own record, once it is on disk. */
  readonly localVoter: Voter | undefined;
}

/**
 * Returns the next voter set on the way to the right one. Undefined if nothing has to change, or if
 * the change could not be agreed on now.
 */
export function nextVoters(state: ClusterState, conditions: VoterConditions): readonly Voter[] | undefined {
  if (state.voters.length === 0) return undefined;
  // Once proposed, a change must be completed. So majorities of both sets have to answer.
  const agreeable = (voters: readonly Voter[]): boolean =>
    voters.filter(({ id }) => conditions.answers(id)).length >= votesNeeded(voters);
  return agreeable(state.voters) ? nextVoterSets(state, conditions).find(agreeable) : undefined;
}

/** Sets that differ by one voter from the current one, the best first. */
function nextVoterSets(state: ClusterState, conditions: VoterConditions): (readonly Voter[])[] {
  const wanted = targetVoters(state, conditions);
  const superfluous = state.voters.filter((voter) => !wanted.some(({ id }) => id === voter.id));
  // Voters that do not answer leave first. Then the coordinator's record, because such a file is
  // easily lost. Then the node that is being removed.
  const rank = ({ id, kind }: Voter): number => {
    if (!conditions.answers(id)) return 0;
    if (kind === "coordinator") return 1;
    return id === conditions.leaving ? 2 : 3;
  };
  const joining = wanted.filter(({ id }) => !state.voters.some((voter) => voter.id === id));
  // The coordinator's record joins last. With only one node, it would be a second voter that must
  // not fail.
  const nodesVote = joining.every(({ kind }) => kind === "coordinator");
  const ready = joining.filter(({ id, kind }) => conditions.answers(id) && (kind === "node" || nodesVote));
  // A voter that answers stays until every new voter has joined. Otherwise two voters could remain,
  // and neither of them may fail.
  const mayLeave = ({ id }: Voter): boolean =>
    joining.length === 0 || id === conditions.leaving || !conditions.answers(id);
  const without = (gone: Voter): readonly Voter[] => state.voters.filter(({ id }) => id !== gone.id);
  const leaving = state.voters.length > 1 ? superfluous.toSorted((a, b) => rank(a) - rank(b)).filter(mayLeave) : [];
  const sets = [
    // Grow before shrinking. Between two sets of three there is then one of four, never one of two.
    ...ready.map((voter) => [...state.voters, voter]),
    ...leaving.map(without),
  ];
  return sets.filter(({ length }) => length <= VOTERS_MAX + 1);
}

function targetVoters(state: ClusterState, conditions: VoterConditions): Voter[] {
  const staying = state.members.filter(({ id }) => id !== conditions.leaving);
  const votes = (id: string): boolean => state.voters.some((voter) => voter.id === id);
  // Prefer those that were not replaced by others, then those that vote already, then those that
  // answer, then those that joined earlier.
  const rank = (member: Member): number =>
    (member.state === "replaced" ? 4 : 0) + (votes(member.id) ? 0 : 2) + (conditions.answers(member.id) ? 0 : 1);
  const nodes = fromDifferentZones(staying, nodeVoterCount(staying.length), rank).map(({ id, address }): Voter => ({
    id,
    kind: "node",
    address,
  }));
  return staying.length === 2 && conditions.localVoter ? [...nodes, conditions.localVoter] : nodes;
}

/**
 * The members with the lowest ranks, but as few as possible of each zone. A higher rank than 2
 * counts more than the zone: such a member cannot vote now.
 */
function fromDifferentZones(members: readonly Member[], count: number, rank: (member: Member) => number): Member[] {
  const zones = zoneNumbers(members);
  const left = members.map((member, index) => ({ member, zone: zones[index]!, rank: rank(member) }));
  left.sort((a, b) => a.rank - b.rank);
  const taken = zones.map(() => 0);
  const cost = (one: (typeof left)[number]): number => taken[one.zone]! + count * Math.max(0, one.rank - 2);
  return Array.from({ length: count }, () => {
    const best = left.reduce((first, other) => (cost(other) < cost(first) ? other : first));
    left.splice(left.indexOf(best), 1);
    taken[best.zone]!++;
    return best.member;
  });
}

function nodeVoterCount(nodes: number): number {
  if (nodes >= VOTERS_MAX) return VOTERS_MAX;
  return nodes >= 3 ? 3 : nodes;
}
