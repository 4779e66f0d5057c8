// Runs a coordinator as a standby, ready for failover (`Standby`), and tracks a leader's standbys
// (`StandbyList`).
//
// A standby discovers the cluster and tries to win an epoch. If a leader is alive, it stands by: it
// long-polls that leader with `follow`, and the answer comes with the next heartbeat, or at once if
// the state has changed. When the leader stops answering for 1 to 2 s, closes the connection, hands
// over, or has lost its majority (C10), the standby tries to win again. It needs no data for that,
// only addresses, because voters or etcd keep the cluster state.

import { type CertificateReport, parseReport } from "../../../shared/model/certificates.ts";
import { type ClusterState, decodeState, encodeState, STATE_FORMAT } from "../../../shared/model/cluster-state.ts";
import { type Coroutine, type Future, sleep, wait } from "../coroutine.ts";
import { errorAnswer, KvError } from "../../../shared/errors.ts";
import { HEARTBEAT_MS } from "../../../shared/limits.ts";
import type { FollowAnswer } from "../../../shared/protocol/client-messages.ts";
import type { RequestOf } from "../../../shared/protocol/operations.ts";
import { type Ballot, type ClusterId, compare, type OwnerId, ZERO } from "../../../shared/model/record.ts";
import { PROTOCOL_VERSIONS, refusalIfTooOld } from "../../../shared/protocol/version.ts";
import type { Timers } from "../../../shared/timers.ts";
import type { Links } from "../replicas/links.ts";
import type { Epoch } from "../epoch.ts";
import type { AcceptedState, Agreement, CampaignResult, WonEpoch } from "./agreement.ts";
import type { Voters } from "./voters.ts";

const RETRY_MS = 150;
/** Randomized election timeout, between this and twice as much, so that one standby is first. */
const LEADER_SILENT_MS_MIN = 1_000;
/**
 * That doubles for each silent leader in the last minute, up to a factor of four. On an overloaded
 * machine, every leader is silent now and then.
 */
const SILENCE_COUNTS_MS = 60_000;
const DOUBLINGS_MAX = 2;
/** If a timeout is this late, our own process was paused, and the leader may have answered. */
const LATE_MS = 100;
/**
 * The election timeout after the connection has closed. Voters wait about as long before they
 * support a candidate (V4).
 */
const DISCONNECTED_MS = 120;
const POLL_MS = 20;
/** A standby that has not polled for this long is gone. */
const STANDBY_TIMEOUT_MS = 2_000;
const STANDBYS_MAX = 64;

/** Another coordinator that leads. */
export interface OtherLeader {
  readonly address: string;
  readonly epoch: number;
  /** Where it serves REST, if it does. */
  readonly http?: string;
}

/**
 * Why this coordinator wants to lead. `vacant`: there may be no leader. `suspect`: the leader is
 * connected, but silent, or it reports that it has no majority. `handed over`: the leader asked it
 * to take over. `own`: it leads already and needs a new epoch.
 */
export type CampaignReason = "vacant" | "suspect" | "handed over" | "own";

export interface StandbyHost {
  readonly timers: Timers;
  readonly links: Links;
  readonly agreement: Agreement;
  readonly owner: OwnerId;
  readonly address: string;
  /** Its TLS certificate, which the leader shows in `status`. */
  readonly certificate?: () => CertificateReport | undefined;
  /** From 0 to below 1. */
  readonly random: () => number;
  readonly cluster: () => ClusterId | undefined;
  /** Addresses at which to discover the cluster. */
  readonly knownAddresses: () => readonly string[];
  /** From `--join`. */
  readonly seeds: readonly string[];
  readonly voters: Voters;
  readonly stopped: () => boolean;
  readonly following: (leader: OtherLeader) => void;
  readonly waiting: (missing: readonly { readonly id: string; readonly address: string }[], because?: string) => void;
  readonly noClusterYet: () => void;
  readonly newState: (state: ClusterState) => void;
}

export class Standby {
  readonly #host: StandbyHost;
  #epochSeen = 0;
  /** Increases with every start, and only the latest run continues. */
  #generation = 0;
  #newest: AcceptedState | undefined;
  /** The address of the leader that it followed last. */
  #lastLeader: string | undefined;
  /** When it recently gave up on silent leaders. */
  #gaveUpAt: readonly number[] = [];

  constructor(host: StandbyHost) {
    this.#host = host;
  }

  /** An epoch that was seen anywhere can no longer be won. */
  sawEpoch(epoch: number): void {
    this.#epochSeen = Math.max(this.#epochSeen, epoch);
  }

  /** How long a leader may be silent. */
  #electionTimeoutMs(): number {
    const { timers, random } = this.#host;
    const recent = this.#gaveUpAt.filter((at) => timers.now - at < SILENCE_COUNTS_MS);
    return LEADER_SILENT_MS_MIN * 2 ** recent.length * (1 + random());
  }

  get epochSeen(): number {
    return this.#epochSeen;
  }

  /** This coordinator leads already, because it has just created the cluster. */
  stop(): void {
    this.#generation++;
  }

  /** Returns when this coordinator has won an epoch, or was stopped. */
  *runUntilElected(first: CampaignReason): Coroutine<WonEpoch | undefined> {
    let reason = first;
    const generation = ++this.#generation;
    const over = (): boolean => this.#host.stopped() || generation !== this.#generation;
    while (!over()) {
      const result = yield* this.#campaign(reason);
      if (over()) return undefined;
      if (result.type === "won") return result;
      if (reason !== "suspect") reason = "vacant";
      if (result.type === "leaderAlive" && result.address !== this.#host.address) {
        reason = yield* this.#follow(result);
        continue;
      }
      this.#reportLoss(result);
      if (result.type === "waiting") this.#askForAddresses();
      yield* wait(sleep(this.#host.timers, RETRY_MS * (1 + this.#host.random())));
    }
    return undefined;
  }

  *#campaign(reason: CampaignReason): Coroutine<CampaignResult> {
    const { agreement, cluster, owner, address, knownAddresses } = this.#host;
    this.#host.voters.clearAddresses();
    const candidate = { owner, address, cluster: cluster(), knownAddresses: knownAddresses() };
    return yield* agreement.campaign(candidate, {
      minEpoch: this.#epochSeen,
      newest: this.#newest,
      prevote: reason === "vacant" || reason === "suspect",
      leaderIsSuspect: reason === "suspect",
    });
  }

  /** V6: the voters may have moved. A leader knows where to, and the next campaign asks there. */
  #askForAddresses(): void {
    const { links, seeds, cluster, voters } = this.#host;
    for (const address of new Set([this.#lastLeader, ...seeds])) {
      if (address === undefined || address === this.#host.address) continue;
      const hello = links.to(address).call({ op: "hello", versions: PROTOCOL_VERSIONS }, LEADER_SILENT_MS_MIN);
      hello.whenDone((answer) => {
        if (answer["cluster"] !== cluster()) return;
        for (const other of (answer["others"] ?? []) as readonly string[]) voters.addKnownAddress(other);
      });
    }
  }

  #reportLoss(result: CampaignResult): void {
    if (result.type === "higherEpoch") this.sawEpoch(result.epoch);
    if (result.type === "waiting") this.#host.waiting(result.missing, result.because);
    if (result.type === "noCluster") this.#host.noClusterYet();
  }

  /**
   * Follows a leader while it is alive. Returns the reason for the next campaign.
   * @throws KvError if the leader is too old. That ends the process, which could otherwise take over
   * a cluster whose nodes it refuses.
   */
  *#follow(found: OtherLeader): Coroutine<CampaignReason> {
    const { timers, links, random } = this.#host;
    const link = links.to(found.address);
    const leaderTimeoutMs = this.#electionTimeoutMs();
    let lastSeenAt = timers.now;
    let downSince: number | undefined;
    let isGreeted = false;
    this.#lastLeader = found.address;
    this.sawEpoch(found.epoch);
    this.#host.following(found);
    while (!this.#host.stopped() && timers.now - lastSeenAt < leaderTimeoutMs) {
      if (!link.isUp("control")) {
        downSince ??= timers.now;
        if (timers.now - downSince > DISCONNECTED_MS * (1 + random())) return "vacant";
        yield* wait(sleep(timers, POLL_MS));
        continue;
      }
      downSince = undefined;
      const { owner, address } = this.#host;
      const ballot = this.#newest?.ballot ?? ZERO;
      const certificate = this.#host.certificate?.();
      const dueAt = timers.now + leaderTimeoutMs;
      const request = isGreeted
        ? { op: "follow", owner, address, ballot, stateFormat: STATE_FORMAT, ...(certificate && { certificate }) }
        : { op: "hello", versions: PROTOCOL_VERSIONS };
      const answer = yield* wait(link.call(request, leaderTimeoutMs));
      const refusal = isGreeted ? undefined : refusalIfTooOld(found.address, answer);
      if (refusal) throw refusal;
      if (answer["status"] === "ok") {
        lastSeenAt = timers.now;
        if (isGreeted && this.#applyFollowAnswer(answer as unknown as FollowAnswer)) return "handed over";
        isGreeted = true;
      } else if (answer["code"] === NO_MAJORITY.code) return "suspect";
      else if (answer["code"] !== "LOST" && answer["code"] !== "NODE_UNREACHABLE") return "vacant"; // no longer the leader
      else if (timers.now - dueAt > LATE_MS) lastSeenAt = timers.now;
    }
    this.#gaveUpAt = [...this.#gaveUpAt, timers.now].slice(-DOUBLINGS_MAX);
    return "suspect";
  }

  /** Returns whether the leader asks this standby to take over. */
  #applyFollowAnswer({ leader, epoch, ballot, state, http, takeover }: FollowAnswer): boolean {
    if (epoch > this.#epochSeen || http !== undefined)
      this.#host.following({ address: leader, epoch, ...(http !== undefined && { http }) });
    this.sawEpoch(epoch);
    if (state !== undefined && compare(ballot, this.#newest?.ballot ?? ZERO) > 0) {
      this.#newest = { ballot, state: decodeState(state) };
      this.#host.newState(this.#newest.state);
    }
    return takeover === true;
  }
}

/** The standbys of this leader. Each of them has one long poll pending here. */
export class StandbyList {
  readonly #epoch: Epoch;
  readonly #http: () => string | undefined;
  readonly #hasMajority: () => boolean;
  readonly #standbys = new Map<OwnerId, StandbyEntry>();
  /** Gets the address of the standby that was asked to take over. */
  #successor: Future<string | undefined> | undefined;

  /**
   * @param http Where this leader serves REST.
   * @param hasMajority Whether enough voters or nodes answer this leader (C10).
   */
  constructor(epoch: Epoch, http: () => string | undefined, hasMajority: () => boolean) {
    this.#epoch = epoch;
    this.#http = http;
    this.#hasMajority = hasMajority;
  }

  /** The standby that polled last comes first. */
  get addresses(): string[] {
    return this.#present.sort((a, b) => b.lastSeenAt - a.lastSeenAt).map(({ address }) => address);
  }

  /** What the standby at an address has reported about its TLS certificate. */
  certificateOf(address: string): CertificateReport | undefined {
    return [...this.#standbys.values()].findLast((standby) => standby.address === address)?.certificate;
  }

  /** Handles a standby's request. `reply` is called once. */
  follow(request: RequestOf<"follow">, reply: (answer: object) => void): void {
    const { owner, address, ballot, certificate } = request;
    const { timers } = this.#epoch;
    const standby = this.#find(owner, address);
    if (!standby) return reply(this.#followAnswer(ballot, false));
    standby.ballot = ballot;
    standby.certificate = parseReport(certificate);
    standby.answer?.(false);
    const answer = (takeover: boolean): void => {
      timer.cancel();
      standby.answer = undefined;
      reply(takeover || this.#hasMajority() ? this.#followAnswer(ballot, takeover) : errorAnswer(NO_MAJORITY));
    };
    const behind = compare(ballot, this.#epoch.stateLog.ballot) < 0;
    const timer = timers.after(behind ? 0 : timers.untilBeat(HEARTBEAT_MS), () => answer(false));
    standby.answer = answer;
    this.#askToTakeOver(standby);
  }

  /**
   * Asks one standby to take over: now, or when the next one polls.
   * @param successor Resolves to its address. If it is resolved before that, no standby is asked.
   */
  handOver(successor: Future<string | undefined>): void {
    this.#successor = successor;
    for (const standby of this.#standbys.values()) this.#askToTakeOver(standby);
  }

  /**
   * Sends the standbys the newest state now, instead of with the next heartbeat. Returns when each
   * has it, or is gone.
   */
  *sendState(): Coroutine<void> {
    const { timers, leading, stateLog } = this.#epoch;
    const { ballot } = stateLog;
    for (const { answer } of this.#standbys.values()) answer?.(false);
    const isBehind = (standby: StandbyEntry): boolean => compare(standby.ballot, ballot) < 0;
    const until = timers.now + STANDBY_TIMEOUT_MS;
    while (leading.active() && timers.now < until && this.#present.some(isBehind)) yield* wait(sleep(timers, POLL_MS));
  }

  get #present(): StandbyEntry[] {
    const { now } = this.#epoch.timers;
    return [...this.#standbys.values()].filter(({ lastSeenAt }) => now - lastSeenAt < STANDBY_TIMEOUT_MS);
  }

  #askToTakeOver({ address, answer }: StandbyEntry): void {
    if (!answer || this.#successor?.done !== false) return;
    this.#successor.resolve(address);
    answer(true);
  }

  #find(owner: OwnerId, address: string): StandbyEntry | undefined {
    const { now } = this.#epoch.timers;
    for (const [id, { lastSeenAt }] of this.#standbys)
      if (now - lastSeenAt > STANDBY_TIMEOUT_MS) this.#standbys.delete(id);
    const known = this.#standbys.get(owner);
    if (!known && this.#standbys.size >= STANDBYS_MAX) return undefined;
    const standby: StandbyEntry = known ?? { owner, address, ballot: ZERO, lastSeenAt: now, answer: undefined };
    standby.address = address;
    standby.lastSeenAt = now;
    this.#standbys.set(owner, standby);
    return standby;
  }

  #followAnswer(known: Ballot, takeover: boolean): Omit<FollowAnswer, "id"> {
    const { epoch, owner, address } = this.#epoch.leading;
    const { ballot, state } = this.#epoch.stateLog;
    const http = this.#http();
    return {
      status: "ok",
      leader: address,
      owner,
      epoch,
      ballot,
      ...(compare(known, ballot) < 0 && { state: encodeState(state) }),
      ...(http !== undefined && { http }),
      ...(takeover && { takeover }),
    };
  }
}

const NO_MAJORITY = new KvError("NO_QUORUM", "this leader does not reach a majority. Perhaps another coordinator does");

interface StandbyEntry {
  readonly owner: OwnerId;
  address: string;
  /** Of the newest state that it has. */
  ballot: Ballot;
  lastSeenAt: number;
  certificate?: CertificateReport | undefined;
  /** Answers its waiting request. */
  answer: ((takeover: boolean) => void) | undefined;
}
