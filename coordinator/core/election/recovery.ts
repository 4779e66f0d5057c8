// Plans `./runtime recover --unsafe`, for a cluster that has lost a majority of its voters for
// good. No leader can be elected then. The remaining voters get a state in which they are the only
// voters, under an epoch far above every one that they have seen. If the lost voters ever return,
// all nodes refuse their old epochs (N2).
//
// This deletes no data. But a topology change that only the lost voters had accepted is lost. This
// file does no I/O: it yields its requests, and cli/recover.ts sends them.

import {
  type ClusterState,
  encodeState,
  majority,
  type Member,
  memberOf,
  type Voter,
  votesNeeded,
  withLoss,
} from "../../../shared/model/cluster-state.ts";
import { VOTERS_MAX } from "../../../shared/limits.ts";
import type { Ballot, OwnerId } from "../../../shared/model/record.ts";
import { newestState, type RespondingNode } from "../../diagnosis/survey.ts";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import type { Answer } from "../replicas/link.ts";

/** The lost voters may have held elections that the others never saw. */
export const EPOCH_MARGIN = 1_024;

/** How many slots are affected, and how much. */
export interface SlotLosses {
  /** No replica answers. Nothing can be read until one comes back. */
  readonly unreadable: number;
  /** So many replicas are missing that they may be the only ones with some acknowledged writes. */
  readonly mayMissWrites: number;
  /**
   * Replicas are missing, but every write acknowledged by a quorum is on one that answers. Writes
   * at level `one` may be lost.
   */
  readonly underReplicated: number;
}

export interface Recovery {
  /** The newest state among the answers. */
  readonly state: ClusterState;
  readonly ballot: Ballot;
  /** A majority of the voters answers. They can elect a leader, and no recovery is needed. */
  readonly electable: boolean;
  readonly missing: readonly Voter[];
  readonly missingMembers: readonly Member[];
  readonly slots: SlotLosses;
  /** The new voters. Empty if no node can vote. Then recovery is impossible. */
  readonly voters: readonly Voter[];
  /** The epoch of the new state. */
  readonly epoch: number;
}

/** Returns undefined if no answer has a state of this cluster. */
export function planRecovery(cluster: string, answers: readonly RespondingNode[]): Recovery | undefined {
  const witnesses = answers.filter((witness) => witness.cluster === cluster);
  const newest = newestState(cluster, answers);
  if (!newest) return undefined;
  const { state, ballot } = newest;
  const left = state.voters.flatMap((voter) => {
    const incarnation = memberOf(state, voter.id)?.incarnation;
    const witness = witnesses.find((found) => found.voter === voter.id && found.incarnation === incarnation);
    return witness ? [{ ...voter, address: witness.address }] : [];
  });
  const present = state.members.flatMap((member) => {
    const witness = witnesses.find(({ node, incarnation }) => node === member.id && incarnation === member.incarnation);
    return witness ? [{ id: member.id, kind: "node" as const, address: witness.address }] : [];
  });
  const seen = witnesses.flatMap(({ promised, fence, ballot: [epoch] }) => [promised, fence, epoch]);
  return {
    state,
    ballot,
    electable: left.length >= votesNeeded(state.voters),
    missing: state.voters.filter(({ id }) => !left.some((voter) => voter.id === id)),
    missingMembers: state.members.filter(({ id }) => !present.some((voter) => voter.id === id)),
    slots: countLosses(state, new Set<string>(present.map(({ id }) => id))),
    voters: left.length > 0 ? left : present.slice(0, VOTERS_MAX),
    epoch: Math.max(...seen, ballot[0]) + EPOCH_MARGIN,
  };
}

/** Lost nodes stay members. The operator removes them afterwards. */
export function recoveredState({ state, voters, epoch, missingMembers }: Recovery, owner: OwnerId): ClusterState {
  const located = (member: Member): Member => {
    const voter = voters.find(({ id }) => id === member.id);
    return voter ? { ...member, address: voter.address } : member;
  };
  const members = state.members.map(located);
  // Writes may be lost, so watchers have to resynchronize (W4), and retries end unknown (C20).
  const next: ClusterState = { ...state, leader: { ...state.leader, owner }, voters, members, purged: [epoch, 0] };
  return withLoss(next, [epoch, 0], new Set(missingMembers.map(({ id }) => id)));
}

export interface Request {
  readonly address: string;
  readonly message: { readonly op: string; readonly [field: string]: unknown };
}

/** Yields requests, and gets their answers. A process that does not answer counts as a refusal. */
export type Exchange<Result> = Generator<Request, Result, Answer>;

/** Returns the refusal of a voter whose leader may have a majority that we do not reach. */
export function* findLiveLeader({ state, voters, epoch }: Recovery): Exchange<string | undefined> {
  for (const { id, address } of voters) {
    const vote = yield { address, message: { op: "prevote", cluster: state.cluster, voter: id, epoch } };
    if (vote["code"] !== "LEADER_ALIVE") continue;
    // A leader without a majority can confirm nothing, and the new epoch deposes it (N2).
    const status = yield { address: String(vote["leader"]), message: { op: "status" } };
    const all = (status["voters"] ?? []) as StatusAnswer["voters"];
    const lacksMajority = all.length > 0 && all.filter(({ answers }) => answers).length < votesNeeded(all);
    if (!lacksMajority) return String(vote["message"]);
  }
  return undefined;
}

/** Runs both Paxos phases (prepare, accept) on every new voter. Returns why that has failed. */
export function* rewriteVoters(plan: Recovery, owner: OwnerId): Exchange<string | undefined> {
  const { epoch, voters } = plan;
  const state = encodeState(recoveredState(plan, owner));
  const phases = [
    { op: "prepare", epoch, owner },
    { op: "accept", ballot: [epoch, 1], owner, state, initialize: true },
  ];
  for (const phase of phases) {
    for (const { id, address } of voters) {
      const answer = yield { address, message: { ...phase, cluster: plan.state.cluster, voter: id } };
      const becomesVoter = phase.op === "prepare" && answer["code"] === "NO_VOTER";
      if (answer["status"] !== "ok" && !becomesVoter)
        return `${id} (${address}) did not accept the change: ${String(answer["message"])}`;
    }
  }
  return undefined;
}

/** Whether two plans are the same, so that only the plan that the user confirmed is executed. */
export function isSamePlan(a: Recovery, b: Recovery): boolean {
  const facts = ({ ballot, voters, missing, missingMembers }: Recovery): string =>
    JSON.stringify([ballot, voters, missing, missingMembers.map(({ id }) => id)]);
  return facts(a) === facts(b);
}

function countLosses({ slots }: ClusterState, present: ReadonlySet<string>): SlotLosses {
  const counts = { unreadable: 0, mayMissWrites: 0, underReplicated: 0 };
  for (const { members } of slots) {
    const missing = members.filter((id) => !present.has(id)).length;
    if (missing === members.length) counts.unreadable++;
    // Of two replicas, one may have continued alone, in a state that only the lost voters knew.
    else if (missing >= (members.length === 2 ? 1 : majority(members.length))) counts.mayMissWrites++;
    else if (missing > 0) counts.underReplicated++;
  }
  return counts;
}
