// Turns the answers to `inspect` into facts, for a cluster without a leader. A waiting coordinator
// has those answers from its campaign, and `status` and `recover` ask for them (../cli/survey.ts).

import {
  type ClusterState,
  decodeState,
  type Member,
  type Voter,
  votesNeeded,
} from "../../shared/model/cluster-state.ts";
import { type Ballot, compare } from "../../shared/model/record.ts";
import { NO_ANSWER, type Unreachable } from "../../shared/model/unreachable.ts";
import type { InspectResult } from "../../shared/protocol/node-messages.ts";
import type { Presence, Seat } from "../../shared/protocol/problems.ts";
import { type Facts, presenceOf } from "./facts.ts";

/** A node or coordinator that answered. */
export interface RespondingNode extends InspectResult {
  readonly address: string;
  /** The gatherer itself has recorded a later position of its log (N11). */
  readonly isOld?: boolean;
}

export interface Survey {
  readonly answers: readonly RespondingNode[];
  /** What is known about the other addresses that were asked. */
  readonly failures: ReadonlyMap<string, Presence>;
}

export function silent(why: Unreachable): Presence {
  return { is: "silent", why };
}

/** The addresses in these answers, which a survey has to ask as well. */
export function addressesIn(answers: readonly RespondingNode[]): string[] {
  const texts = answers.map(({ state, remembered }) => remembered?.state ?? state);
  const states = texts.filter((text) => text !== "").map(decodeState);
  const named = states.flatMap(({ voters, members, leader }) => [...voters, ...members, leader]);
  return [...new Set(named.map(({ address }) => address))];
}

export interface NewestState {
  readonly state: ClusterState;
  readonly ballot: Ballot;
  /** The address of a coordinator, if the state is only in its memory. */
  readonly rememberedBy?: string | undefined;
}

export function newestState(cluster: string, answers: readonly RespondingNode[]): NewestState | undefined {
  const memories = answers.flatMap(({ remembered, address }) =>
    remembered ? [{ ...remembered, rememberedBy: address }] : [],
  );
  const [newest] = [...answers.map((answer) => ({ ...answer, rememberedBy: undefined })), ...memories]
    .filter((copy) => copy.cluster === cluster && copy.state !== "")
    .toSorted((one, other) => compare(other.ballot, one.ballot));
  return newest && { state: decodeState(newest.state), ballot: newest.ballot, rememberedBy: newest.rememberedBy };
}

/** @param known The newest state, if the gatherer has one that the answers may lack. */
export function factsOfSurvey(cluster: string, survey: Survey, known?: ClusterState): Facts {
  const ours = survey.answers.filter((answer) => answer.cluster === cluster);
  const newest = newestState(cluster, survey.answers);
  const state = known ?? newest?.state;
  const seats = state ? seatsOf(state, survey) : seatsWithoutState(cluster, survey);
  const voters = state?.voters ?? [];
  const votes = ours.filter(({ voter, address }) =>
    seats.some((seat) => seat.id === voter && seat.address === address && seat.found.is === "own"),
  );
  const answering = voters.filter(({ id }) => votes.some(({ voter }) => voter === id));
  const others = survey.answers.filter(({ address }) => !seats.some((seat) => seat.address === address));
  const leader = state && survey.failures.get(state.leader.address);
  return {
    coordinator: ours.some((answer) => !isNode(answer)) ? "waits" : "unknown",
    state,
    rememberedBy: newest?.rememberedBy,
    mayLeaderHang: leader?.is === "silent" && leader.why.reason === "no answer",
    seats: seats.map((seat) => ({ seat, isDown: seat.found.is !== "own" })),
    hasMajority: voters.length === 0 || answering.length >= votesNeeded(voters),
    outsiders: others.map((one) => ({ address: one.address, isBlankNode: isNode(one) && one.cluster === null })),
    isAlone: false,
    notes: [],
  };
}

function seatsOf(state: ClusterState, survey: Survey): Seat[] {
  const votes = state.voters.filter(({ kind }) => kind === "coordinator");
  return [
    ...state.members.map((member) => seatOfMember(member, state, survey)),
    ...votes.map((vote) => seatOfVote(vote, survey)),
  ];
}

/** A member may have moved, so any address counts, except a stale name. */
function seatOfMember(member: Member, state: ClusterState, survey: Survey): Seat {
  const { id, address, incarnation } = member;
  const { cluster } = state;
  const copies = survey.answers.filter(
    (answer) => presenceOf(member, cluster, answer).is === "own" && !isMisrouted(state, answer, answer.address),
  );
  const current = copies.find((copy) => !isOldCopy(copy, survey));
  if (current) return { id, address: current.address, incarnation, found: { is: "own" } };
  if (copies[0]) return { id, address: copies[0].address, incarnation, found: { is: "old" } };
  const other = survey.answers.find((answer) => answer.address === address);
  return { id, address, incarnation, found: other ? presenceOf(member, cluster, other) : failureAt(address, survey) };
}

/**
 * V9: whether a node answers at another member's address, but still advertises its own. It has not
 * moved: the name is stale, and must not be stored as its address.
 */
export function isMisrouted(
  state: ClusterState | undefined,
  found: InspectResult,
  address: string | undefined,
): boolean {
  const { incarnation, advertised } = found;
  if (!state || advertised === address) return false;
  const isAtHome = state.members.some((one) => one.incarnation === incarnation && one.address === advertised);
  return isAtHome && state.members.some((other) => other.address === address);
}

function seatOfVote({ id, address }: Voter, survey: Survey): Seat {
  const own = survey.answers.find(({ voter }) => voter === id);
  if (own) return { id, address: own.address, found: { is: "own" } };
  const isTaken = survey.answers.some((answer) => answer.address === address);
  return { id, address, found: isTaken ? { is: "blank" } : failureAt(address, survey) };
}

function seatsWithoutState(cluster: string, { answers, failures }: Survey): Seat[] {
  const presence = (node: RespondingNode): Presence =>
    node.cluster === cluster ? { is: "own" } : presenceOf({ id: "" }, cluster, node);
  const seats = [
    ...answers.filter(isNode).map((node) => ({ id: "", address: node.address, found: presence(node) })),
    ...[...failures].map(([address, found]) => ({ id: "", address, found })),
  ];
  return seats.toSorted((one, other) => one.address.localeCompare(other.address, "en"));
}

function failureAt(address: string, { failures }: Survey): Presence {
  return failures.get(address) ?? silent(NO_ANSWER);
}

/** N11: whether anyone has recorded a later position of its log. */
function isOldCopy({ log, isOld }: RespondingNode, { answers }: Survey): boolean {
  if (isOld === true || !log) return isOld === true;
  return answers.some(({ heard = [] }) => heard.some(([name, position]) => name === log[0] && position > log[1]));
}

/** The answer of a coordinator's vote has no incarnation. */
export function isNode(answer: Partial<InspectResult>): boolean {
  return answer.incarnation !== undefined;
}
