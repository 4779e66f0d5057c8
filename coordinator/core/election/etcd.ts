// Elects the leader through an existing etcd, instead of voting storage nodes (`--state etcd://…`).
// There are two keys under a prefix. `state` has the cluster state. `leader` names the leader and
// disappears when its lease ends, 2 s after the leader has died.
//
// Winning an epoch and changing the state are both a compare-and-set on the revision of `state`, so
// two coordinators can never both succeed.
//
// Safety needs only that compare-and-set. The lease only signals when other coordinators may
// campaign. They may also campaign if the leader has lost the storage nodes, and a majority of
// those gets no heartbeats from it (V4). If etcd is down, the leader continues until a storage node
// fences its epoch (N2). An etcd that was restored from a backup has lost changes, so candidates
// also ask the storage nodes which epoch and state they know.

import { type Fields, fieldsIn } from "../../../shared/json.ts";
import { type ClusterState, decodeState, encodeState, majority } from "../../../shared/model/cluster-state.ts";
import { type Coroutine, gather, sleep, wait } from "../coroutine.ts";
import { KvError } from "../../../shared/errors.ts";
import type { InspectResult } from "../../../shared/protocol/node-messages.ts";
import { type Ballot, type ClusterId, compare, type OwnerId } from "../../../shared/model/record.ts";
import type { Timers } from "../../../shared/timers.ts";
import type { Answer } from "../replicas/link.ts";
import { withNewTimeline } from "../watch/timelines.ts";
import {
  type AcceptedState,
  type Agreement,
  ASK_AGAIN_MS,
  type CampaignOptions,
  type CampaignResult,
  type Candidate,
  type Leadership,
  type Proposal,
} from "./agreement.ts";
import type { Entry, EtcdAnswer, EtcdCalls, Expected, LeaseId, Put } from "./etcd-calls.ts";
import { succeeded, type Voters } from "./voters.ts";

/** The shortest lease that etcd grants by default. A dead leader is noticed when it ends. */
export const LEASE_SECONDS = 2;
const KEEP_ALIVE_MS = 500;
const RETRY_MS = 100;
/** A full etcd answers reads, and refuses changes. So the leader tries one from time to time. */
const TRIAL_MS = 5_000;
/** How long an election waits for storage nodes that do not answer. */
const INSPECT_MS = 300;

export interface EtcdConfig {
  /** As shown to users: `etcd://host:port,…/prefix`. */
  readonly location: string;
  /** The prefix of the two keys. Every cluster needs its own. */
  readonly prefix: string;
}

export interface EtcdHost extends EtcdConfig {
  readonly timers: Timers;
  readonly calls: EtcdCalls;
  /** Queries storage nodes for their epoch and state. */
  readonly voters: Pick<Voters, "inspect" | "prevote">;
}

export class EtcdAgreement implements Agreement {
  readonly location: string;
  readonly #host: EtcdHost;
  readonly #stateKey: string;
  readonly #leaderKey: string;
  /** The last accepted state of this leader, and its revision. */
  #accepted = { text: "", revision: 0 };
  #lease: LeaseId | undefined;
  #resigned = false;
  /** While this coordinator creates a cluster, it must not become a standby of itself. */
  #creatingCluster = false;
  /** Nor afterwards: a campaign may have begun before, and get its first answer only then. */
  #leading: Leadership | undefined;

  constructor(host: EtcdHost) {
    this.#host = host;
    this.location = host.location;
    this.#stateKey = `${host.prefix}/state`;
    this.#leaderKey = `${host.prefix}/leader`;
  }

  get problem(): string | undefined {
    return this.#host.calls.problem;
  }

  *checkNoCluster(): Coroutine<KvError | undefined> {
    const keys = yield* this.#read();
    if (typeof keys === "string") return new KvError("NO_LEADER", keys);
    return keys.state && this.#clusterExists(keys.state.document.cluster);
  }

  *createCluster(owner: OwnerId, address: string, { ballot, state }: AcceptedState): Coroutine<KvError | undefined> {
    this.#creatingCluster = true;
    const text = encodeDocument(owner, ballot, state);
    for (;;) {
      const lease = yield* this.#ensureLease();
      const leaderPut = lease && this.#leaderPut({ owner, address, epoch: ballot[0] }, lease);
      const changed = leaderPut && (yield* this.#putState(text, [this.#stateAt(0)], leaderPut));
      if (changed === true) return undefined;
      if (typeof changed === "object" && changed.state) {
        this.#creatingCluster = false;
        return this.#clusterExists(changed.state.document.cluster);
      }
      yield* wait(sleep(this.#host.timers, RETRY_MS));
    }
  }

  *campaign(candidate: Candidate, terms: CampaignOptions): Coroutine<CampaignResult> {
    const keys = yield* this.#read();
    if (typeof keys === "string") return waiting(keys);
    if (this.#creatingCluster || this.#leading?.active() === true) return { type: "noCluster" };
    const { state: kept, leader } = keys;
    const { cluster, address } = candidate;
    if (!kept) return cluster === undefined ? { type: "noCluster" } : waiting(this.#noClusterKept(cluster));
    if (cluster !== undefined && kept.document.cluster !== cluster)
      return waiting(this.#otherCluster(kept.document, cluster));
    // This coordinator listens at its address now, so the leader that had the same address is dead.
    const isOther = leader !== undefined && leader.document.address !== address;
    if (terms.prevote && isOther && !(terms.leaderIsSuspect === true && (yield* this.#isCutOff(leader, kept))))
      return { type: "leaderAlive", address: leader.document.address, epoch: leader.document.epoch };
    const newest = yield* this.#findNewest(candidate, kept.document);
    const lease = yield* this.#ensureLease();
    if (lease === undefined) return waiting(this.#unusable(this.problem ?? "no lease was granted"));
    const epoch = 1 + Math.max(terms.minEpoch, newest.epoch);
    const state = withNewTimeline(this.#stateOfNewEpoch(candidate, newest.state), epoch, candidate.owner);
    const won = { epoch, ballot: [epoch, 1] as const, state };
    return yield* this.#claimEpoch(candidate, won, { kept, leader, lease, prevote: terms.prevote });
  }

  *accept({ ballot, next }: Proposal, { owner, active, sawHigherEpoch }: Leadership): Coroutine<boolean> {
    const text = encodeDocument(owner, ballot, next);
    while (active()) {
      const changed = yield* this.#putState(text, [this.#stateAt(this.#accepted.revision)]);
      if (!active()) return false;
      if (changed === true) return true;
      if (typeof changed !== "string") this.#changeRefused(changed, ballot, sawHigherEpoch);
      yield* wait(sleep(this.#host.timers, RETRY_MS));
    }
    return false;
  }

  *announceLeader(leading: Leadership): Coroutine<void> {
    const { timers, calls } = this.#host;
    this.#resigned = false;
    this.#creatingCluster = false;
    this.#leading = leading;
    const leads = (): boolean => leading.active() && !this.#resigned;
    let triedAt = timers.now;
    while (leads()) {
      const sentAt = timers.now;
      if (this.problem !== undefined || sentAt - triedAt >= TRIAL_MS) {
        triedAt = sentAt;
        calls.call({ op: "grant", seconds: LEASE_SECONDS }); // ends by itself
      }
      const signed = yield* this.#checkLeaderKey(leading.owner);
      if (!leads()) return;
      if (signed === "ours") leading.confirmed(sentAt);
      else if (signed === "gone") yield* this.#reclaimLeadership(leading, leads);
      if (leads()) yield* wait(sleep(timers, KEEP_ALIVE_MS));
    }
  }

  *resign(): Coroutine<void> {
    this.#resigned = true;
    const lease = this.#lease;
    this.#lease = undefined;
    if (lease !== undefined) yield* wait(this.#host.calls.call({ op: "revoke", lease }));
  }

  *#claimEpoch(
    { owner, address }: Candidate,
    won: AcceptedState & { readonly epoch: number },
    found: {
      readonly kept: Stored<StateDocument>;
      readonly leader: Stored<LeaderDocument> | undefined;
      readonly lease: LeaseId;
      readonly prevote: boolean;
    },
  ): Coroutine<CampaignResult> {
    const text = encodeDocument(owner, won.ballot, won.state);
    const expected = [
      this.#stateAt(found.kept.revision),
      ...(found.prevote ? [{ key: this.#leaderKey, revision: found.leader?.revision ?? 0 }] : []),
    ];
    const leaderPut = this.#leaderPut({ owner, address, epoch: won.epoch }, found.lease);
    const changed = yield* this.#putState(text, expected, leaderPut);
    if (changed === true) return { type: "won", ...won };
    if (typeof changed === "string") return waiting(changed);
    return { type: "higherEpoch", epoch: changed.state?.document.ballot[0] ?? 0 };
  }

  /** Whether a majority of the storage nodes answers, and gets no heartbeats from this leader. */
  *#isCutOff({ document: { epoch } }: Stored<LeaderDocument>, { document }: Stored<StateDocument>): Coroutine<boolean> {
    const { timers, voters } = this.#host;
    const { cluster, members } = decodeState(document.state);
    const isMajority = (answers: readonly Answer[]): boolean =>
      answers.filter(({ code }) => code === "NO_VOTER").length >= majority(members.length);
    const ask = (): Coroutine<readonly Answer[]> => {
      const asked = members.map((member) => voters.prevote(cluster, { kind: "node", ...member }, epoch + 1));
      return wait(gather(timers, asked, INSPECT_MS, isMajority));
    };
    if (!isMajority(yield* ask())) return false;
    yield* wait(sleep(timers, ASK_AGAIN_MS));
    return isMajority(yield* ask());
  }

  /** Returns the highest epoch and the newest state that etcd and the storage nodes know (C1). */
  *#findNewest({ address: own }: Candidate, kept: StateDocument): Coroutine<{ epoch: number; state: ClusterState }> {
    const { timers, voters } = this.#host;
    let newest = { ballot: kept.ballot, state: decodeState(kept.state) };
    let [epoch] = kept.ballot;
    const { members } = newest.state;
    const asked = members
      .map(({ address }) => address)
      .filter((address) => address !== own)
      .map((address) => voters.inspect(address));
    const enough = (found: readonly Answer[]): boolean => found.filter(succeeded).length >= majority(members.length);
    const answers = yield* wait(gather(timers, asked, INSPECT_MS, enough));
    for (const answer of answers) {
      if (!succeeded(answer) || answer["cluster"] !== kept.cluster) continue;
      const { fence, promised, ballot, state } = answer as Answer & InspectResult;
      epoch = Math.max(epoch, fence, promised, ballot[0]);
      if (state !== "" && compare(ballot, newest.ballot) > 0) newest = { ballot, state: decodeState(state) };
    }
    return { epoch, state: newest.state };
  }

  /** With etcd there are no voters. */
  #stateOfNewEpoch({ owner, address }: Candidate, state: ClusterState): ClusterState {
    return { ...state, leader: { owner, address }, voters: [] };
  }

  /**
   * `state` has changed: another coordinator has won a higher epoch, or etcd was restored from a
   * backup.
   */
  #changeRefused({ state }: Keys, ballot: Ballot, sawHigherEpoch: (epoch: number) => void): void {
    if (state && state.document.ballot[0] > ballot[0]) sawHigherEpoch(state.document.ballot[0]);
    // etcd was restored. No other coordinator can win first, because candidates ask the storage
    // nodes.
    else this.#accepted = { ...this.#accepted, revision: state?.revision ?? 0 };
  }

  *#ensureLease(): Coroutine<LeaseId | undefined> {
    const { calls } = this.#host;
    const kept =
      this.#lease === undefined ? undefined : yield* wait(calls.call({ op: "keepAlive", lease: this.#lease }));
    if (kept?.type === "lease") return kept.lease;
    const granted = yield* wait(calls.call({ op: "grant", seconds: LEASE_SECONDS }));
    this.#lease = granted.type === "lease" ? granted.lease : undefined;
    return this.#lease;
  }

  /** Keeps the lease alive and checks that `leader` still names this coordinator. */
  *#checkLeaderKey(owner: OwnerId): Coroutine<"ours" | "gone" | "silent"> {
    const { calls } = this.#host;
    const lease = this.#lease;
    const read = calls.call({ op: "read", keys: [this.#leaderKey] });
    const kept = lease === undefined ? undefined : yield* wait(calls.call({ op: "keepAlive", lease }));
    if (kept?.type === "leaseOver") this.#lease = undefined;
    const found = yield* wait(read);
    const keys = found.type === "entries" ? this.#parse(found.entries) : "";
    if (typeof keys === "string") return "silent";
    return keys.leader?.document.owner === owner && this.#lease !== undefined ? "ours" : "gone";
  }

  /**
   * The lease ended, because etcd was down or this process was suspended. If no other coordinator
   * has won, this coordinator becomes the leader in etcd again. It also restores the state there if
   * etcd has lost it.
   */
  *#reclaimLeadership({ owner, address, epoch, sawHigherEpoch }: Leadership, leads: () => boolean): Coroutine<void> {
    const keys = yield* this.#read();
    if (typeof keys === "string" || !leads()) return;
    const { state, leader } = keys;
    const seen = Math.max(leader?.document.epoch ?? 0, state?.document.ballot[0] ?? 0);
    if (seen > epoch) return sawHigherEpoch(seen);
    const lease = yield* this.#ensureLease();
    if (lease === undefined || !leads()) return;
    const { text } = this.#accepted;
    const expected = [this.#stateAt(state?.revision ?? 0), { key: this.#leaderKey, revision: leader?.revision ?? 0 }];
    const older = state === undefined || compare(state.document.ballot, ballotIn(text)) < 0;
    const puts = [
      ...(older ? [{ key: this.#stateKey, value: text }] : []),
      this.#leaderPut({ owner, address, epoch }, lease),
    ];
    const answer = yield* wait(this.#host.calls.call({ op: "change", expected, puts, otherwise: [] }));
    if (answer.type === "changed" && older && this.#accepted.text === text)
      this.#accepted = { text, revision: answer.revision };
  }

  #leaderPut(leader: LeaderDocument, lease: LeaseId): Put {
    return { key: this.#leaderKey, value: JSON.stringify(leader), lease };
  }

  /** Returns the keys, or why they could not be read. */
  *#read(): Coroutine<Keys | string> {
    const answer = yield* wait(this.#host.calls.call({ op: "read", keys: [this.#stateKey, this.#leaderKey] }));
    return answer.type === "entries" ? this.#parse(answer.entries) : this.#unusable(messageOf(answer));
  }

  /**
   * Writes this text to `state`. After a lost answer, the retry fails if the first request
   * succeeded. So what counts is whether `state` has our text.
   */
  *#putState(text: string, expected: readonly Expected[], ...more: readonly Put[]): Coroutine<true | Keys | string> {
    const puts = [{ key: this.#stateKey, value: text }, ...more];
    const request = { op: "change", expected, puts, otherwise: [this.#stateKey] } as const;
    const answer = yield* wait(this.#host.calls.call(request));
    if (answer.type === "changed") {
      this.#accepted = { text, revision: answer.revision };
      return true;
    }
    if (answer.type === "leaseOver") this.#lease = undefined;
    if (answer.type !== "entries") return this.#unusable(messageOf(answer));
    const own = answer.entries.find(({ key, value }) => key === this.#stateKey && value === text);
    if (!own) return this.#parse(answer.entries);
    this.#accepted = { text, revision: own.revision };
    return true;
  }

  #stateAt(revision: number): Expected {
    return { key: this.#stateKey, revision };
  }

  #parse(entries: readonly Entry[]): Keys | string {
    const keys = parseKeys(entries, this.#stateKey, this.#leaderKey);
    return typeof keys === "string" ? `${this.location}: ${keys}` : keys;
  }

  #unusable(why: string): string {
    return `${this.location} cannot be used: ${why}`;
  }

  #noClusterKept(cluster: ClusterId): string {
    return `there is no cluster at ${this.location}, but the cluster file names ${cluster}. Check the address and prefix. If storage nodes vote, leave --state out`;
  }

  #otherCluster(kept: StateDocument, cluster: ClusterId): string {
    return `${this.location} has cluster ${kept.cluster}, but the cluster file names ${cluster}. Check the prefix`;
  }

  #clusterExists(cluster: ClusterId): KvError {
    const text = `${this.location} already has a cluster (${cluster}). Choose another prefix: --state etcd://host:port/prefix`;
    return new KvError("NODE_TAKEN", text);
  }
}

function waiting(because: string): CampaignResult {
  return { type: "waiting", missing: [], because };
}

function messageOf(answer: EtcdAnswer): string {
  return answer.type === "silent" ? answer.message : answer.type;
}

export interface StateDocument {
  readonly format: 1;
  readonly cluster: ClusterId;
  readonly owner: OwnerId;
  readonly ballot: Ballot;
  /** The cluster state, written by `encodeState`. */
  readonly state: string;
}

export interface LeaderDocument {
  readonly owner: OwnerId;
  readonly address: string;
  readonly epoch: number;
}

/** A value and the revision of its last change. */
export interface Stored<Document> {
  readonly document: Document;
  readonly revision: number;
}

export interface Keys {
  readonly state: Stored<StateDocument> | undefined;
  readonly leader: Stored<LeaderDocument> | undefined;
}

export function encodeDocument(owner: OwnerId, ballot: Ballot, state: ClusterState): string {
  const document: StateDocument = { format: 1, cluster: state.cluster, owner, ballot, state: encodeState(state) };
  return JSON.stringify(document);
}

export function ballotIn(text: string): Ballot {
  return (JSON.parse(text) as StateDocument).ballot;
}

/** Returns an error text if the values are not ours, because others may use the same etcd. */
export function parseKeys(entries: readonly Entry[], stateKey: string, leaderKey: string): Keys | string {
  const state = documentAt(entries, stateKey);
  const leader = documentAt(entries, leaderKey);
  if (state && Number(state.document["format"]) > 1)
    return `${stateKey} was written by a newer version of Holdfast. Upgrade this one`;
  if (state && !isState(state.document)) return `${stateKey} has a value that is not a cluster state`;
  if (leader && !isLeader(leader.document)) return `${leaderKey} has a value that does not name a leader`;
  return { state, leader } as Keys;
}

function documentAt(entries: readonly Entry[], wanted: string): Stored<Fields> | undefined {
  const entry = entries.find(({ key }) => key === wanted);
  return entry && { document: fieldsIn(entry.value), revision: entry.revision };
}

function isState({ format, cluster, owner, ballot, state }: Fields): boolean {
  const numbers = Array.isArray(ballot) && ballot.length === 2 && ballot.every(Number.isSafeInteger);
  return format === 1 && numbers && [cluster, owner, state].every((item) => typeof item === "string");
}

function isLeader({ owner, address, epoch }: Fields): boolean {
  return typeof owner === "string" && typeof address === "string" && Number.isSafeInteger(epoch);
}
