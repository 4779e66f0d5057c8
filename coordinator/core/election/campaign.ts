// Elects a leader among the voters, and replicates the cluster state to them (C1), as in Paxos:
//
//   1. Discover: ask all known addresses for the newest cluster state. It names the voters.
//   2. Pre-vote: continue only if a majority of them gets no heartbeats from a leader (V4).
//   3. Promise: ask them to accept nothing from older epochs any more (V2).
//   4. Accept: write the newest state to a majority again, with this coordinator as leader (V3).
//
// Later changes of the state need step 4 only, at a majority of the old and of the new voters (V5).
// Voters learn that a leader is alive from its heartbeats (heartbeats.ts).

import { assert } from "../../../shared/assert.ts";
import {
  type ClusterState,
  decodeState,
  encodeState,
  hasMajority,
  memberOf,
  missingVoters,
  voteOf,
  type Voter,
  votesNeeded,
} from "../../../shared/model/cluster-state.ts";
import { type Coroutine, Future, gather, sleep, wait } from "../coroutine.ts";
import type { KvError } from "../../../shared/errors.ts";
import type { InspectResult } from "../../../shared/protocol/node-messages.ts";
import {
  type Ballot,
  type ClusterId,
  compare,
  equal,
  type Incarnation,
  type OwnerId,
  type Version,
  ZERO,
} from "../../../shared/model/record.ts";
import type { Timers } from "../../../shared/timers.ts";
import type { Answer } from "../replicas/link.ts";
import { isOnlyCopy, withNewTimeline } from "../watch/timelines.ts";
import {
  type Agreement,
  ASK_AGAIN_MS,
  type CampaignOptions,
  type CampaignResult,
  type Candidate,
  type Leadership,
  type Proposal,
} from "./agreement.ts";
import { succeeded, VOTE_TIMEOUT_MS, type Voters } from "./voters.ts";
import type { Presence } from "../../../shared/protocol/problems.ts";
import type { Facts } from "../../diagnosis/facts.ts";
import { addressesIn, factsOfSurvey, isMisrouted, type RespondingNode, silent } from "../../diagnosis/survey.ts";

const RETRY_MS = 100;
const STATE_IN_ETCD = "the state of this cluster is in an etcd. Start again with --state etcd://host:port";

export class VoterAgreement implements Agreement {
  readonly location = undefined;
  readonly problem = undefined;
  readonly #timers: Timers;
  readonly #voters: Voters;

  constructor(timers: Timers, voters: Voters) {
    this.#timers = timers;
    this.#voters = voters;
  }

  /** The first node is the only voter, and it has accepted the state already (C0). */
  checkNoCluster(): Coroutine<KvError | undefined> {
    return nothing();
  }

  createCluster(): Coroutine<KvError | undefined> {
    return nothing();
  }

  *campaign(candidate: Candidate, terms: CampaignOptions): Coroutine<CampaignResult> {
    const { cluster } = candidate;
    if (cluster === undefined) return { type: "noCluster" };
    return yield* campaign({ ...candidate, cluster, timers: this.#timers, voters: this.#voters }, terms);
  }

  /** Needs majorities of the old and of the new voters (V5). */
  *accept({ before, next, ballot }: Proposal, leading: Leadership): Coroutine<boolean> {
    const { owner, active, sawHigherEpoch, startNewEpoch } = leading;
    assert(next.voters.length >= 1, "there is at least one voter");
    // A voter has promised this epoch to another candidate, and will never accept our changes in
    // it.
    let promisedToOther = false as boolean;
    const refused = (found: Answer): void => {
      if (found["code"] !== "OUT_PROMISED") return;
      const promised = Number(found["promised"] ?? 0);
      if (promised === ballot[0]) promisedToOther = true;
      else sawHigherEpoch(promised);
    };
    const ready = yield* this.#prepareNewVoters({ before, next, ballot }, owner, refused);
    if (!active()) return false;
    if (!ready) {
      if (promisedToOther) startNewEpoch();
      return false;
    }
    const vote = { ballot, owner, state: encodeState(next), initialize: true };
    const yes = new Set<string>();
    const enough = (): boolean => hasMajority(before, yes) && hasMajority(next, yes);
    const ask = (voter: Voter): Future<Answer> => {
      const answer = this.#voters.accept(before, voter, vote);
      answer.whenDone((found) => {
        if (succeeded(found)) yes.add(voteOf(voter.id, memberOf(before, voter.id)?.incarnation));
        else refused(found);
      });
      return answer;
    };
    for (;;) {
      const answers = unionOf(missingVoters(before, yes), missingVoters(next, yes)).map(ask);
      yield* wait(gather(this.#timers, answers, VOTE_TIMEOUT_MS, enough));
      if (!active()) return false;
      if (enough()) return true;
      if (promisedToOther) {
        startNewEpoch();
        return false;
      }
      yield* wait(sleep(this.#timers, RETRY_MS));
      if (!active()) return false;
    }
  }

  /**
   * Sends new voters the current state before they count. A voter without a record cannot promise
   * anything (V1). Example: B becomes the second voter without one, and the leader dies. Then no
   * majority could be reached. If a new voter does not answer, nothing is changed.
   */
  *#prepareNewVoters(
    { before, next, ballot }: Proposal,
    owner: OwnerId,
    refused: (answer: Answer) => void,
  ): Coroutine<boolean> {
    const fresh = next.voters.filter(({ id }) => !before.voters.some((voter) => voter.id === id));
    if (fresh.length === 0) return true;
    const current = {
      ballot: [ballot[0], ballot[1] - 1] as const,
      owner,
      state: encodeState(before),
      initialize: true,
    };
    const asked = fresh.map((voter) => this.#voters.accept(before, voter, current));
    const answers = yield* wait(gather(this.#timers, asked, VOTE_TIMEOUT_MS, () => false));
    for (const answer of answers) if (!succeeded(answer)) refused(answer);
    return answers.length === fresh.length && answers.every(succeeded);
  }

  /** Heartbeats do this. */
  announceLeader(): Coroutine<void> {
    return nothing();
  }

  /** Voters notice the closed connections. */
  resign(): Coroutine<void> {
    return nothing();
  }
}

export interface VoterCandidate extends Candidate {
  readonly cluster: ClusterId;
  readonly timers: Timers;
  readonly voters: Voters;
}

interface FoundVoter {
  readonly id: string;
  /** Undefined for the vote of a coordinator. */
  readonly incarnation: Incarnation | undefined;
  readonly address: string;
}

interface Discovery {
  ballot: Ballot;
  state: ClusterState | undefined;
  /** By address. Undefined: no answer yet. */
  readonly answers: Map<string, Answer | undefined>;
  /** Addresses at which any process answers. */
  readonly reached: Set<string>;
  /** Where voters and members have answered. */
  readonly found: FoundVoter[];
  /** The highest epoch seen so far. */
  epoch: number;
}

export function* campaign(candidate: VoterCandidate, options: CampaignOptions): Coroutine<CampaignResult> {
  const { newest, journalsClosedAt } = options;
  const known: Discovery = {
    ballot: newest?.ballot ?? ZERO,
    state: newest?.state,
    answers: new Map(),
    reached: new Set(),
    found: [],
    epoch: options.minEpoch,
  };
  const answered = yield* discover(candidate, known);
  if (!known.state) {
    for (const address of known.reached) candidate.voters.redial(address);
    return { type: "waiting", missing: [], facts: factsOf(candidate, known) };
  }
  if (known.state.voters.length === 0) return { type: "waiting", missing: [], because: STATE_IN_ETCD };
  if (!hasMajority(known.state, answered)) {
    const missing = missingVoters(known.state, answered);
    const addresses = missing.map((voter) => candidate.voters.addressOf(voter));
    for (const address of addresses) if (known.reached.has(address)) candidate.voters.redial(address);
    return { type: "waiting", missing, facts: factsOf(candidate, known) };
  }
  let refused = options.prevote ? yield* prevote(candidate, known, known.state) : undefined;
  if (!refused && options.leaderIsSuspect === true) {
    yield* wait(sleep(candidate.timers, ASK_AGAIN_MS));
    refused = yield* prevote(candidate, known, known.state);
  }
  const result = refused ?? (yield* collectPromises(candidate, known));
  if (result.type !== "won" || !journalsClosedAt) return result;
  return { ...result, areJournalsClosed: equal(known.ballot, journalsClosedAt) }; // T16
}

/**
 * Step 1. Asks the known addresses, and then those named in the states found, until a majority of
 * the voters has answered. One of them knows the newest state. Returns their votes (`voteOf`).
 *
 * Addresses at which nodes have asked to join come last. There may be a copy of a voter that also
 * runs at its known address (N11).
 *
 * An old copy from the time when its node was the only voter is a majority by itself (N11). So a
 * process that has seen no epoch yet waits for the other known addresses before it trusts one voter.
 *
 * If the state lists this coordinator's vote at another address, its file may be a copy (V8). It
 * gives that vote up if a majority answers without it. Otherwise it assumes that it has moved.
 */
function* discover(candidate: VoterCandidate, known: Discovery): Coroutine<Set<string>> {
  const answered = new Set<string>();
  let open = true;
  const { local } = candidate.voters;
  const ownVote = new Set<string>();
  const allVotes = (): Set<string> => new Set([...answered, ...ownVote]);
  const isDisplaced = (): boolean => known.state !== undefined && local.isDisplaced(known.state);
  const enough = (): boolean =>
    known.state !== undefined &&
    hasMajority(known.state, isDisplaced() ? lastingVotes(known.state, answered, local.id) : allVotes());
  const hasJustStarted = known.epoch === 0;
  const isConclusive = (): boolean => enough() && !(hasJustStarted && known.state?.voters.length === 1);
  const inspect = (address: string): Future<Answer> => {
    known.answers.set(address, undefined);
    const answer = candidate.voters.inspect(address);
    answer.whenDone((found) => {
      known.answers.set(address, found);
      if (succeeded(found) || found["code"] === "WRONG_NODE") known.reached.add(address);
      // V8: a coordinator gives up a vote that is listed under another of its names.
      const advertised = typeof found["address"] === "string" ? found["address"] : address;
      // The old address of a coordinator may still lead to itself.
      if (open && advertised !== candidate.address) learnFrom(candidate, known, found, advertised, answered);
    });
    return answer;
  };
  const named = (): string[] =>
    known.state
      ? [...known.state.voters, ...known.state.members].map(({ address }) => address)
      : namedByOldCopies(known);
  const own = local.inspect();
  candidate.voters.logs.record(own["heard"]);
  learnFrom(candidate, known, own, undefined, ownVote);
  const unasked = (addresses: readonly string[]): string[] =>
    [...new Set(addresses)].filter((address) => !known.answers.has(address) && address !== candidate.address);
  let round = unasked([...named(), ...candidate.knownAddresses]);
  while (!enough()) {
    if (round.length === 0) round = unasked(candidate.voters.knownAddresses);
    if (round.length === 0) break;
    yield* wait(gather(candidate.timers, round.map(inspect), VOTE_TIMEOUT_MS, isConclusive));
    round = unasked(named());
  }
  open = false;
  for (const { id, incarnation, address } of known.found) {
    // A node that was removed may still run, while another one has got its name.
    const member = known.state?.members.find((one) => one.id === id);
    if (incarnation === undefined || member?.incarnation === incarnation) candidate.voters.recordAddress(id, address);
  }
  if (isDisplaced() && enough()) local.takeNewId(candidate.cluster);
  return allVotes();
}

/** N11: the state of an old copy does not count, but it may be the only way to the other nodes. */
function namedByOldCopies({ answers }: Discovery): string[] {
  return addressesIn(
    [...answers.values()].flatMap((answer) => (answer?.["oldCopy"] as RespondingNode | undefined) ?? []),
  );
}

/** V8: while the third vote changes hands, the other coordinator may give up its own, too. */
function lastingVotes({ voters }: ClusterState, answered: ReadonlySet<string>, ownId: string): Set<string> {
  const votes = new Set(answered);
  for (const { id, kind } of voters) if (kind === "coordinator" && id !== ownId) votes.delete(voteOf(id, undefined));
  return votes;
}

function learnFrom(
  candidate: VoterCandidate,
  known: Discovery,
  answer: Answer,
  address: string | undefined,
  answered: Set<string>,
): void {
  if (answer["status"] !== "ok") return;
  if (answer["cluster"] !== candidate.cluster) return;
  const found = answer as Answer & InspectResult;
  known.epoch = Math.max(known.epoch, found.promised, found.fence);
  keepNewest(known, found.ballot, found.state);
  if (isMisrouted(known.state, found, address)) return; // V9
  const id = found.node ?? found.voter;
  if (typeof id === "string" && address !== undefined)
    known.found.push({ id, incarnation: found.incarnation, address });
  if (found.voter !== null) answered.add(voteOf(found.voter, found.incarnation));
}

/** Keeps the state with the highest ballot. */
function keepNewest(known: Discovery, ballot: Ballot, text: string): void {
  if (text === "" || (known.state && compare(ballot, known.ballot) <= 0)) return;
  known.ballot = ballot;
  known.state = decodeState(text);
}

/** What the discovery has found, for the diagnosis. */
function factsOf({ cluster, address: own, voters }: VoterCandidate, known: Discovery): Facts {
  const answers: RespondingNode[] = [];
  const failures = new Map<string, Presence>();
  for (const [address, answer] of [...known.answers, [own, voters.local.inspect()] as const]) {
    const found = (answer?.["oldCopy"] ?? answer) as (Answer & InspectResult) | undefined;
    if (found && succeeded(found)) answers.push({ ...found, address, isOld: found !== answer });
    else if (answer?.["unopened"] !== undefined) failures.set(address, { is: "unopened" });
    else failures.set(address, silent(voters.whyUnreachable(address)));
  }
  return { ...factsOfSurvey(cluster, { answers, failures }, known.state), coordinator: "waits" };
}

/** Step 2. Returns why this coordinator may not become a candidate. */
function* prevote(
  candidate: VoterCandidate,
  known: Discovery,
  state: ClusterState,
): Coroutine<CampaignResult | undefined> {
  const { cluster, timers, voters } = candidate;
  const needed = votesNeeded(state.voters);
  const decided = (answers: readonly Answer[]): boolean => {
    const yes = answers.filter(succeeded).length;
    return yes >= needed || state.voters.length - (answers.length - yes) < needed;
  };
  const asked = state.voters.map((voter) => voters.prevote(cluster, voter, known.epoch + 1));
  const answers = yield* wait(gather(timers, asked, VOTE_TIMEOUT_MS, decided));
  if (answers.filter(succeeded).length >= needed) return undefined;
  const alive = answers.find((answer) => answer["code"] === "LEADER_ALIVE");
  if (alive) return { type: "leaderAlive", address: String(alive["leader"]), epoch: known.ballot[0] };
  const ahead = highestPromise(answers);
  if (ahead > known.epoch) return { type: "higherEpoch", epoch: ahead };
  return { type: "waiting", missing: [] };
}

/**
 * Step 3. Retries the request if a voter reports a newer state, because that may name other voters.
 */
function* collectPromises(candidate: VoterCandidate, known: Discovery): Coroutine<CampaignResult> {
  const epoch = known.epoch + 1;
  const promised = new Set<string>();
  let inherited: Version | undefined;
  for (;;) {
    const state = known.state as ClusterState;
    const open = missingVoters(state, promised);
    const vote = { epoch, owner: candidate.owner, ...(isOnlyCopy(state) && { onlyCopy: true }) };
    const asked = open.map((voter) => candidate.voters.prepare(state, voter, vote));
    const missing = votesNeeded(state.voters) - (state.voters.length - open.length);
    const found = new Map<string, Answer>();
    asked.forEach((answer, index) => answer.whenDone((result) => void found.set((open[index] as Voter).id, result)));
    yield* wait(
      gather(candidate.timers, asked, VOTE_TIMEOUT_MS, (arrived) => arrived.filter(succeeded).length >= missing),
    );
    const answers = [...found.values()];
    const ahead = highestPromise(answers);
    if (ahead >= epoch) return { type: "higherEpoch", epoch: ahead };
    for (const [id, answer] of found) {
      if (!succeeded(answer)) continue;
      promised.add(voteOf(id, memberOf(state, id)?.incarnation));
      inherited = answer["newest"] as Version | undefined;
      keepNewest(known, answer["ballot"] as Ballot, answer["state"] as string);
    }
    if (known.state !== state) continue;
    if (!hasMajority(state, promised)) return { type: "waiting", missing: missingVoters(state, promised) };
    return yield* proposeState(candidate, withNewTimeline(state, epoch, candidate.owner, inherited), epoch);
  }
}

/** Step 4. */
function* proposeState(candidate: VoterCandidate, adopted: ClusterState, epoch: number): Coroutine<CampaignResult> {
  const { owner, address, voters } = candidate;
  voters.recordAddress(voters.local.id, address);
  const located = <T extends Voter | ClusterState["members"][number]>(item: T): T =>
    ({ ...item, address: voters.addressOf({ kind: "node", ...item }) }) as T;
  const state: ClusterState = {
    ...adopted,
    leader: { owner, address },
    members: adopted.members.map(located),
    voters: adopted.voters.map(located),
  };
  const ballot: Ballot = [epoch, 1];
  const text = encodeState(state);
  const asked = state.voters.map((voter) => voters.accept(state, voter, { ballot, owner, state: text }));
  const enough = (found: readonly Answer[]): boolean => found.filter(succeeded).length >= votesNeeded(state.voters);
  const answers = yield* wait(gather(candidate.timers, asked, VOTE_TIMEOUT_MS, enough));
  if (enough(answers)) return { type: "won", epoch, ballot, state };
  const ahead = highestPromise(answers);
  if (ahead >= epoch) return { type: "higherEpoch", epoch: ahead };
  return { type: "waiting", missing: state.voters.filter(({ id }) => memberOf(state, id)) };
}

/** The highest epoch that a voter has promised to another candidate. 0 if there is none. */
function highestPromise(answers: readonly Answer[]): number {
  const refusals = answers.filter((answer) => answer["code"] === "OUT_PROMISED");
  return Math.max(0, ...refusals.map((answer) => Number(answer["promised"] ?? 0)));
}

function unionOf(a: readonly Voter[], b: readonly Voter[]): Voter[] {
  return [...a, ...b.filter(({ id }) => !a.some((voter) => voter.id === id))];
}

function* nothing(): Coroutine<undefined> {
  const done = new Future<undefined>();
  done.resolve(undefined);
  return yield* wait(done);
}
