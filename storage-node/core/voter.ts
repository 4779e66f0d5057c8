// This node as a voter (V1 to V5). Votes are durable before they are sent. The rules themselves are
// in shared/model/voter.ts, because a coordinator can vote, too.
//
// Every node, voter or not, also receives the leader's heartbeats and learns the newest cluster
// state. It keeps that in memory, for coordinators that are discovering the cluster.

import type { FollowedTime } from "../../shared/model/cluster-time.ts";
import { errorAnswer, KvError } from "../../shared/errors.ts";
import type { LogPosition } from "../../shared/model/log-positions.ts";
import type { NodeRequestOf } from "../../shared/protocol/node-messages.ts";
import { compare, highest, ZERO, type Ballot } from "../../shared/model/record.ts";
import { accept, LeaderFailureDetector, prepare, prevote, type VoterDecision } from "../../shared/model/voter.ts";
import type { Control } from "./control.ts";

/** An answer, and the log position that has to be durable before it is sent. */
export interface PendingAnswer {
  readonly body: object;
  readonly durableAt: number;
}

export class Voter {
  readonly #control: Control;
  readonly #watch = new LeaderFailureDetector();
  /** Where clients reach the leader that greeted this node. */
  #greetedBy: string | undefined;
  #learned: { readonly ballot: Ballot; readonly state: string } = { ballot: ZERO, state: "" };
  /** Since when the disk has had work without finishing any. */
  #busySince: number | undefined;
  #durableSeen = 0;

  readonly #time: FollowedTime;

  constructor(control: Control, time: FollowedTime) {
    this.#control = control;
    this.#time = time;
  }

  /** The newest cluster state that this node has: its own vote, or one learned from a leader. */
  get newest(): { readonly ballot: Ballot; readonly state: string } {
    const { voter } = this.#control.state;
    return voter !== undefined && compare(voter.ballot, this.#learned.ballot) >= 0 ? voter : this.#learned;
  }

  inspection(advertised: string | undefined): PendingAnswer {
    const { identity, fence, voter } = this.#control.state;
    const { ballot, state } = this.newest;
    const body = {
      status: "ok",
      cluster: identity.cluster ?? null,
      node: identity.id ?? null,
      incarnation: identity.incarnation,
      voter: voter ? (identity.id ?? null) : null,
      fence,
      promised: voter?.promised ?? 0,
      ballot,
      state,
      log: this.#control.log,
      heard: this.#control.state.heard,
      ...(advertised !== undefined && { advertised }),
    };
    return { body, durableAt: this.#control.voteDurableAt };
  }

  /**
   * V2.
   * @throws KvError WRONG_NODE
   */
  prepare(line: NodeRequestOf<"prepare">): PendingAnswer {
    this.#check(line.cluster, line.voter);
    this.#checkWatermark(line.mark);
    const vote = this.#answerVote(() => {
      const decision = this.#withNewest(prepare(this.#control.state.voter, line.epoch, line.owner));
      // W12: otherwise the old leader could store a newer version than this answer has.
      if (line.onlyCopy === true) this.#control.raiseFence(line.epoch);
      return decision;
    });
    if (line.onlyCopy !== true) return vote;
    return { body: { ...vote.body, newest: this.#control.newest }, durableAt: this.#control.appended };
  }

  /**
   * V3. Proposals below the fence are refused as well. This voter's record may be new, on a disk
   * that replaced a lost one. Then only the fence knows that the proposer was deposed.
   * @throws KvError WRONG_NODE
   */
  accept(line: NodeRequestOf<"accept">): PendingAnswer {
    this.#check(line.cluster, line.voter);
    this.#checkWatermark(line.mark);
    const { fence } = this.#control.state;
    const [epoch] = line.ballot;
    return this.#answerVote(() => {
      if (epoch < fence) throw new KvError("OUT_PROMISED", `epoch ${epoch} is over`, { promised: fence });
      return accept(this.#control.state.voter, line);
    });
  }

  /**
   * V4.
   * @throws KvError WRONG_NODE, NO_VOTER, OUT_PROMISED, LEADER_ALIVE
   */
  prevote(line: NodeRequestOf<"prevote">, now: number): PendingAnswer {
    this.#check(line.cluster, line.voter);
    const alive = this.#watch.isAlive(now) ? this.#watch.leader : undefined;
    prevote(this.#control.state.voter, line.epoch, alive);
    return { body: { status: "ok", log: this.#control.log }, durableAt: this.#control.voteDurableAt };
  }

  /**
   * @throws KvError WRONG_NODE, FENCED, OUT_PROMISED; OVERLOADED if the disk of this voter hangs
   */
  heartbeat(line: NodeRequestOf<"heartbeat">, connection: number, now: number): PendingAnswer {
    const { identity, voter } = this.#control.state;
    if (identity.cluster !== line.cluster) throw new KvError("WRONG_NODE", "this node is in another cluster");
    this.#control.checkFence(line.epoch);
    const promised = voter?.promised ?? 0;
    if (line.epoch < promised) throw new KvError("OUT_PROMISED", `promised to epoch ${promised}`, { promised });
    this.#watch.recordHeartbeat(line, connection, now);
    this.#time.recordHeartbeat(line, now);
    if (line.heard) this.#control.recordPositions(line.heard);
    if (this.#isDiskStalled(now)) throw new KvError("OVERLOADED", "the disk of this voter hangs");
    const ballot = highest(voter?.ballot ?? ZERO, this.#learned.ballot);
    const { log } = this.#control;
    return {
      body: { status: "ok", node: identity.id, log, ballot, promised, ...this.#time.report(now) },
      durableAt: 0,
    };
  }

  /**
   * Keeps the newest cluster state, for coordinators that ask.
   * @throws KvError WRONG_NODE
   */
  learn({ cluster, ballot, state }: NodeRequestOf<"learn">): PendingAnswer {
    if (this.#control.state.identity.cluster !== cluster)
      throw new KvError("WRONG_NODE", "this node is in another cluster");
    if (compare(ballot, this.#learned.ballot) > 0) this.#learned = { ballot, state };
    return { body: { status: "ok" }, durableAt: 0 };
  }

  leaderGreeted(leader: string): void {
    this.#greetedBy = leader;
  }

  connectionClosed(connection: number, now: number): void {
    this.#watch.connectionClosed(connection, now);
  }

  /** True if a leader has greeted this node since the process started (N7). */
  get wasGreeted(): boolean {
    return this.#greetedBy !== undefined;
  }

  /** The client address of the last known leader. */
  leaderHint(): { leader?: string } {
    const leader = this.#watch.leader?.leader ?? this.#greetedBy;
    return leader === undefined ? {} : { leader };
  }

  /** @throws KvError WRONG_NODE if the request is for another voter */
  #check(cluster: string, voter: string): void {
    const { identity } = this.#control.state;
    if (identity.cluster === cluster && identity.id === voter) return;
    throw new KvError(
      "WRONG_NODE",
      `this is node ${identity.id ?? "(no name yet)"} of cluster ${identity.cluster ?? "(none yet)"}`,
    );
  }

  /**
   * Refuses a request for another incarnation (N1). An old copy refuses, too: a vote is a record,
   * and would bring it closer to its watermark (N11).
   * @throws KvError WRONG_NODE
   */
  #checkWatermark(watermark: LogPosition | undefined): void {
    const { log } = this.#control;
    if (watermark && watermark[0] !== log[0]) throw new KvError("WRONG_NODE", "the request is for another incarnation");
    if (watermark?.[0] === log[0] && log[1] < watermark[1])
      throw new KvError("WRONG_NODE", "this node has an old copy of its data", { log });
  }

  /**
   * V5: a node that no longer votes also sends the newest state that it has. The candidate then
   * sees who the voters are now.
   */
  #withNewest({ changes, answer }: VoterDecision): VoterDecision {
    const { ballot, state } = this.#learned;
    return { changes, answer: compare(ballot, answer.ballot) > 0 ? { ...answer, ballot, state } : answer };
  }

  /**
   * Stores the decision and answers when it is durable. A refusal waits as well: it may be based on
   * a promise that is not durable yet.
   */
  #answerVote(decide: () => VoterDecision): PendingAnswer {
    try {
      const { changes, answer } = decide();
      if (changes.length > 0) this.#control.append(changes);
      return {
        body: { status: "ok", fence: this.#control.state.fence, log: this.#control.log, ...answer },
        durableAt: this.#control.voteDurableAt,
      };
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      return { body: errorAnswer(error), durableAt: this.#control.voteDurableAt };
    }
  }

  /** Whether pending writes have made no progress for an election timeout. Checked on heartbeats. */
  #isDiskStalled(now: number): boolean {
    const { appended, durable } = this.#control;
    if (appended <= durable || durable !== this.#durableSeen) this.#busySince = undefined;
    else this.#busySince ??= now;
    this.#durableSeen = durable;
    return this.#busySince !== undefined && now - this.#busySince >= this.#watch.electionTimeoutMs;
  }
}
