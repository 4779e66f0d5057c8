// Turns the facts about a cluster into its problems, each with the steps that end it. This is the
// only place that decides what an operator should do.
//
// The problems depend on each other: without a majority no node can be removed, and while keys are
// unavailable no empty node can be filled. So only the first of these has steps:
//
//   no state → no majority → no coordinator → keys unavailable → node missing → too few nodes
//
// A step that keeps data comes before one that gives some up. None gives up a node that probably
// runs, such as one that refuses our token.

import {
  type ClusterState,
  isAbsent,
  majority,
  memberOf,
  sealQuorum,
  type TopologyOperation,
} from "../../shared/model/cluster-state.ts";
import { mayBeStopped } from "../../shared/model/unreachable.ts";
import {
  type Condition,
  type Growth,
  type Loss,
  type NewNode,
  type Problem,
  type Seat,
  SEVERITIES,
  type Step,
} from "../../shared/protocol/problems.ts";
import { type Facts, isCoordinator, type Note, type SeatFacts } from "./facts.ts";

const WAIT: Step = { action: "wait" };

/** The most severe problem comes first. One that only waits may need the step of another. */
export function diagnose(facts: Facts): Problem[] {
  const { state, seats, notes } = facts;
  const outage = state ? outageOf(facts, state) : noState(facts);
  const problems = [
    ...(outage ? [outage] : []),
    ...seats.flatMap((one) => problemsOfSeat(one, facts, outage)),
    ...(state && !outage ? missingCopies(facts, state) : []),
    ...notes.map(problemOfNote),
  ];
  const rank = ({ severity }: Problem): number => SEVERITIES.indexOf(severity);
  const waits = ({ steps }: Problem): number => Number(steps[0] === WAIT);
  return problems.toSorted((one, other) => rank(one) - rank(other) || waits(one) - waits(other));
}

export function problemOfNote(note: Note): Problem {
  return { ...note, subject: [], severity: note.kind === "election" ? "critical" : "warning", steps: [] };
}

/** The cluster may have been created by mistake, after the loss of a cluster file. */
export function otherCluster(directory: string, via: string, file: string): Problem {
  const steps: Step[] = [{ action: "switch cluster", via, file }];
  return { kind: "other cluster", directory, subject: [], severity: "degraded", steps };
}

// Outages.

function outageOf(facts: Facts, state: ClusterState): Problem | undefined {
  if (!facts.hasMajority) return noMajority(facts, state);
  if (facts.coordinator === "unknown") return noCoordinator(facts, state);
  return facts.coordinator === "leads" ? keysUnavailable(facts, state) : undefined;
}

function noState(facts: Facts): Problem {
  const subject = missingSeats(facts);
  const isEmptied = subject.length > 0 && subject.every(({ found }) => found.is === "blank");
  const asked = facts.seats.map(({ seat }) => seat);
  const answering = asked.length - subject.length;
  const nameNodes: Step = { action: "name nodes", onlyIf: { kind: "other disk exists", seats: asked } };
  const steps = [
    ...startSteps(subject),
    ...(answering > 0 ? [nameNodes] : []),
    ...(isEmptied ? [startOver(subject)] : []),
  ];
  return { kind: "no state", answering, subject, severity: "critical", steps };
}

function noMajority(facts: Facts, { voters }: ClusterState): Problem {
  const missing = missingSeats(facts);
  const subject = missing.filter(({ id }) => voters.some((voter) => voter.id === id));
  const last = subject.length > 0 && subject.every(mayBeGone) ? [regainMajority(facts, missing.filter(mayBeGone))] : [];
  const counts = { answering: voters.length - subject.length, voters: voters.length };
  return { kind: "no majority", ...counts, subject, severity: "critical", steps: [...startSteps(missing), ...last] };
}

/** An old copy may have writes that the others lack, so it is used before anything is given up. */
function regainMajority(facts: Facts, gone: readonly Seat[]): Step {
  if (gone.some(isOld)) return acceptOldData(gone);
  const via = answeringNode(facts);
  if (via === undefined) return startOver(gone);
  const sources = { via, ...(facts.rememberedBy !== undefined && { coordinator: facts.rememberedBy }) };
  return { action: "recover", ...sources, onlyIf: allGone(gone), loses: [{ what: "topology changes" }] };
}

function noCoordinator(facts: Facts, { leader: { address }, voters }: ClusterState): Problem {
  const via = answeringNode(facts);
  const isTaken = facts.outsiders.some((outsider) => outsider.address === address);
  const place = !isTaken && { address, ...(facts.mayLeaderHang === true && { mayHang: true as const }) };
  const steps: Step[] =
    via !== undefined
      ? [{ action: "start coordinator", via, ...place, usesEtcd: voters.length === 0 }]
      : startSteps(missingSeats(facts));
  return { kind: "no coordinator", subject: [], severity: "critical", steps };
}

/** M2: slots with so few copies left that the leader can neither serve nor move them. */
function keysUnavailable(facts: Facts, state: ClusterState): Problem | undefined {
  const down = new Set(facts.seats.flatMap(({ seat, isDown }) => (isDown ? [seat.id] : [])));
  if (down.size === 0) return undefined;
  const lost = state.slots.flatMap(({ members }, slot): LostSlot[] => {
    const left = members.filter((id) => !down.has(id)).length;
    return left < sealQuorum(members.length) ? [{ slot, members, left }] : [];
  });
  if (lost.length === 0) return undefined;
  const needed = new Set(lost.flatMap(({ members }) => members.filter((id) => down.has(id))));
  const subject = facts.seats.map(({ seat }) => seat).filter(({ id }) => needed.has(id));
  const isEmptied = lost.some(({ left }) => left === 0);
  // M6: a forced removal only recovers the stale copy of a node that answers.
  const mayHelp = ({ id }: Seat): boolean => needed.has(id) || (isEmptied && mayHaveStaleCopy(id, facts, state));
  const wanted = missingSeats(facts).filter(mayHelp);
  const last = subject.every(mayBeGone) ? [regainKeys(facts, state, { lost, wanted })] : [];
  const steps = [...startSteps(wanted), ...last];
  return { kind: "keys unavailable", slots: lost.length, subject, severity: "critical", steps };
}

interface LostSlot {
  readonly slot: number;
  readonly members: readonly string[];
  /** How many of them are not down. */
  readonly left: number;
}

interface LostKeys {
  readonly lost: readonly LostSlot[];
  /** The members of those slots that are down, and the nodes that may have a stale copy. */
  readonly wanted: readonly Seat[];
}

function regainKeys(facts: Facts, state: ClusterState, { lost, wanted }: LostKeys): Step {
  const loses = lossesOf(lost, facts, state);
  // An accepted copy would overwrite a stale one, which may be newer. A removal keeps both.
  if (wanted.some(isOld) && !loses.some(({ what }) => what === "writes since")) return acceptOldData(wanted);
  const onlyIf = allGone(wanted);
  if (answeringNode(facts) === undefined) return { ...addStep(facts, state, 1), onlyIf };
  const isGivenUp = ({ id }: Seat): boolean =>
    removalsOf(id, state).some(({ change }) => "force" in change && change.force);
  // The removals would wait for a dropped node, because the slots are meant to go to it.
  const seats = wanted.filter(mayBeGone);
  return seats.every(isGivenUp) ? WAIT : { action: "give up", seats, onlyIf, loses };
}

function mayHaveStaleCopy(id: string, { seats }: Facts, state: ClusterState): boolean {
  const staleSlots = seats.find(({ seat }) => seat.id === id)?.staleSlots;
  return memberOf(state, id)?.leftOutAt !== undefined || (staleSlots?.size ?? 0) > 0;
}

/** What a forced removal costs. */
function lossesOf(lost: readonly LostSlot[], { seats }: Facts, state: ClusterState): Loss[] {
  const emptied = lost.filter(({ left }) => left === 0);
  const keepers = seats.filter(({ seat }) => seat.found.is === "own");
  const keeperOf = ({ slot }: LostSlot): SeatFacts | undefined => keepers.find((one) => one.staleSlots?.has(slot));
  const rollbacks = keepers.map((keeper): Loss => {
    const since = memberOf(state, keeper.seat.id)?.leftOutAt;
    const slots = emptied.filter((slot) => keeperOf(slot) === keeper).length;
    return { what: "writes since", slots, node: keeper.seat.id, ...(since !== undefined && { since }) };
  });
  const losses: Loss[] = [
    { what: "all keys", slots: emptied.filter((slot) => !keeperOf(slot)).length },
    ...rollbacks,
    { what: "latest writes", slots: lost.length - emptied.length },
  ];
  return losses.filter((loss) => "slots" in loss && loss.slots > 0);
}

// Single nodes.

function problemsOfSeat(one: SeatFacts, facts: Facts, outage: Problem | undefined): Problem[] {
  const { seat, damage, refusedCopy, full } = one;
  const subject = [seat];
  const problems: Problem[] = [];
  // The leader replaces a coordinator's vote by itself.
  const isNeeded = !isCoordinator(seat) || !facts.hasMajority;
  const isExplained = damage !== undefined && seat.found.is === "unopened";
  if (seat.found.is !== "own" && isNeeded && !isExplained)
    problems.push({ kind: "node missing", subject, severity: "degraded", steps: stepsForMissing(one, facts, outage) });
  if (damage !== undefined) problems.push({ kind: "damage", detail: damage, subject, severity: "degraded", steps: [] });
  if (refusedCopy !== undefined)
    problems.push({ kind: "copy refused", detail: refusedCopy, subject, severity: "warning", steps: [] });
  if (full !== undefined) {
    const steps: Step[] = [{ action: "free space", acceptsDeletes: full === "deletes" }];
    problems.push({ kind: "disk full", subject, severity: refusesPuts(seat, facts) ? "critical" : "degraded", steps });
  }
  return problems;
}

function stepsForMissing({ seat, isDown, damage }: SeatFacts, facts: Facts, outage: Problem | undefined): Step[] {
  const { state } = facts;
  if (!mayBeGone(seat)) return [{ action: "correct", seat }];
  if (outage || !state) return [];
  if (!isDown) return seat.found.is === "silent" ? [{ action: "correct", seat }] : [WAIT];
  // An old copy is refilled by itself (N11), and so is a node that has started empty to heal (N13).
  const isHealing = damage !== undefined && seat.found.is === "blank";
  if (isOld(seat) || isHealing || removalsOf(seat.id, state).length > 0) return [WAIT];
  if (facts.coordinator !== "leads") return startSteps([seat]);
  const { weight = 1, zone } = memberOf(state, seat.id) ?? {};
  const node: NewNode = {
    id: seat.id,
    ...(seat.found.is === "blank" && { address: seat.address }),
    ...(weight !== 1 && { weight }),
    ...(zone !== undefined && { zone }),
  };
  const join: Step = { action: "join", seat, node, ...growthOf(facts, state, 0), onlyIf: allGone([seat]) };
  return [...startSteps([seat]), join];
}

/** C17: whether one of its slots has too few replicas with space. */
function refusesPuts({ id }: Seat, { state, seats }: Facts): boolean {
  const accepting = new Set(seats.flatMap(({ seat, isDown, full }) => (isDown || full !== undefined ? [] : [seat.id])));
  const refuses = (members: readonly string[]): boolean =>
    members.includes(id) && members.filter((member) => accepting.has(member)).length < majority(members.length);
  return state?.slots.some(({ members }) => refuses(members)) === true;
}

// Copies.

function missingCopies(facts: Facts, state: ClusterState): Problem[] {
  const { members, rf: copies, operations } = state;
  if (facts.isAlone || facts.coordinator !== "leads") return [];
  const problem = { subject: [], severity: "degraded" } as const;
  if (members.length < copies) {
    const step = operations.length > 0 ? WAIT : addStep(facts, state, copies - members.length);
    return [{ kind: "too few nodes", nodes: members.length, copies, ...problem, steps: [step] }];
  }
  const slots = state.slots.filter((slot) => slot.members.length < copies).length;
  if (slots === 0 || missingSeats(facts).some((seat) => !isCoordinator(seat))) return [];
  const isUnderWay = operations.length > 0 || members.some(isAbsent);
  return [
    { kind: "under-replicated", slots, ...problem, steps: [isUnderWay ? WAIT : { action: "rebalance", copies }] },
  ];
}

/** Takes the blank nodes that run already. With zones, the others need one that is not in use. */
function addStep(facts: Facts, state: ClusterState, count: number): Step {
  const { members } = state;
  const blank = facts.outsiders.filter(({ isBlankNode }) => isBlankNode);
  const hasZones = members.every(({ zone }) => zone !== undefined);
  const letters = Array.from({ length: 26 }, (_, index) => String.fromCharCode(65 + index));
  const ids = letters.filter((letter) => !members.some(({ id }) => id === letter)).slice(0, count);
  const nodes = ids.map((id, index): NewNode => {
    const address = blank[index]?.address;
    return address === undefined ? { id, ...(hasZones && { zone: `zone-${id}` }) } : { id, address };
  });
  return { action: "add", nodes, ...growthOf(facts, state, count) };
}

function growthOf(facts: Facts, { leader, members }: ClusterState, added: number): Growth {
  const taken = [...members, ...facts.outsiders].map(({ address }) => address);
  return { via: answeringNode(facts) ?? leader.address, taken, members: members.length + added };
}

// Steps that several problems share.

function startSteps(missing: readonly Seat[]): Step[] {
  const seats = missing.filter(mayBeGone);
  return seats.length === 0 ? [] : [{ action: "start", seats, onlyIf: { kind: "any disk exists", seats } }];
}

function acceptOldData(gone: readonly Seat[]): Step {
  const seats = gone.filter(isOld);
  return { action: "accept old data", seats, onlyIf: allGone(gone), loses: [{ what: "newer writes" }] };
}

function startOver(gone: readonly Seat[]): Step {
  return { action: "start over", onlyIf: allGone(gone), loses: [{ what: "everything" }] };
}

function allGone(seats: readonly Seat[]): Condition {
  return { kind: "all disks gone", seats };
}

/** Whether its disk may be lost. Otherwise it probably runs, and is only not reached. */
function mayBeGone({ found }: Seat): boolean {
  if (found.is === "silent") return mayBeStopped(found.why.reason);
  return ["blank", "old", "replaced", "foreign"].includes(found.is);
}

function isOld({ found }: Seat): boolean {
  return found.is === "old";
}

function missingSeats({ seats }: Facts): Seat[] {
  return seats.map(({ seat }) => seat).filter(({ found }) => found.is !== "own");
}

/** The address of a member that answers with its own disk. A voter surely has the cluster state. */
function answeringNode({ seats, state }: Facts): string | undefined {
  const nodes = seats.map(({ seat }) => seat).filter((seat) => seat.found.is === "own" && !isCoordinator(seat));
  const voter = nodes.find((node) => state?.voters.some(({ id }) => id === node.id));
  return (voter ?? nodes[0])?.address;
}

function removalsOf(id: string, { operations }: ClusterState): TopologyOperation[] {
  return operations.filter(({ change }) => change.op === "removenode" && change.node === id);
}
