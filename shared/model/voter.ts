// The voter's side of leader election and of agreement on the cluster state: a Paxos acceptor with
// pre-vote (V1 to V4). A voter keeps one record: the epoch that it promised, and the newest state
// that it accepted. Storage nodes keep it in their write-ahead log. In a cluster of two nodes, a
// coordinator keeps a third one in a file (V5).
//
// These functions only decide. The caller persists `changes` before it sends `answer`.

import { KvError } from "../errors.ts";
import { ELECTION_TIMEOUT_MS_MIN, LEADER_DISCONNECTED_MS } from "../limits.ts";
import { type Ballot, compare, format, type OwnerId, ZERO } from "./record.ts";

/** Undefined until the process becomes a voter. */
export interface VoterRecord {
  promised: number;
  owner: OwnerId | "";
  ballot: Ballot;
  state: string;
}

export type VoterChange =
  | { readonly type: "promise"; readonly epoch: number; readonly owner: OwnerId }
  | { readonly type: "accept"; readonly ballot: Ballot; readonly state: string };

export interface VoterDecision {
  /** Must be durable before the answer is sent. */
  readonly changes: readonly VoterChange[];
  readonly answer: { readonly promised: number; readonly ballot: Ballot; readonly state: string };
}

/**
 * V2: promises an epoch higher than the promised one. Repeating a promise is idempotent.
 * @throws KvError NO_VOTER, OUT_PROMISED
 */
export function prepare(record: VoterRecord | undefined, epoch: number, owner: OwnerId): VoterDecision {
  const known = requireRecord(record);
  const repeated = epoch === known.promised && owner === known.owner;
  if (epoch <= known.promised && !repeated) throw outPromised(known);
  return {
    changes: repeated ? [] : [{ type: "promise", epoch, owner }],
    answer: { promised: epoch, ballot: known.ballot, state: known.state },
  };
}

/**
 * V4: whether this voter would support a new leader. Promises nothing.
 * @param alive The current leader, if it seems to be alive.
 * @throws KvError NO_VOTER, OUT_PROMISED, LEADER_ALIVE
 */
export function prevote(record: VoterRecord | undefined, epoch: number, alive: Heartbeat | undefined): void {
  if (record && epoch <= record.promised) throw outPromised(record);
  // Also without a record: if etcd elects the leader, no node has one.
  if (alive)
    throw new KvError("LEADER_ALIVE", `the leader of epoch ${alive.epoch}, at ${alive.leader}, is still alive`, {
      leader: alive.leader,
    });
  requireRecord(record);
}

/**
 * V3: accepts a state unless a higher epoch was promised or a newer state was accepted.
 * @param proposal `initialize` makes this process a voter if it is not one yet (V5).
 * @throws KvError NO_VOTER, OUT_PROMISED
 */
export function accept(
  record: VoterRecord | undefined,
  proposal: { readonly ballot: Ballot; readonly owner: OwnerId; readonly state: string; readonly initialize?: boolean },
): VoterDecision {
  const { ballot, owner, state } = proposal;
  const known =
    proposal.initialize && !record
      ? { promised: 0, owner: "" as const, ballot: ZERO, state: "" }
      : requireRecord(record);
  const rival = ballot[0] === known.promised && owner !== known.owner;
  if (ballot[0] < known.promised || rival || compare(ballot, known.ballot) < 0) throw outPromised(known);
  const changes: VoterChange[] = [];
  if (ballot[0] > known.promised) changes.push({ type: "promise", epoch: ballot[0], owner });
  if (compare(ballot, known.ballot) > 0) changes.push({ type: "accept", ballot, state });
  return { changes, answer: { promised: ballot[0], ballot, state: "" } };
}

export function applyVoterChange(record: VoterRecord | undefined, change: VoterChange): VoterRecord {
  const known = record ?? { promised: 0, owner: "", ballot: ZERO, state: "" };
  if (change.type === "promise") return { ...known, promised: change.epoch, owner: change.owner };
  return { ...known, ballot: change.ballot, state: change.state };
}

/** V1: a process without a record never votes. */
function requireRecord(record: VoterRecord | undefined): VoterRecord {
  if (!record) throw new KvError("NO_VOTER", "this process holds no voter record of the cluster");
  return record;
}

function outPromised(record: VoterRecord): KvError {
  return new KvError("OUT_PROMISED", `promised to epoch ${record.promised}, accepted ballot ${format(record.ballot)}`, {
    promised: record.promised,
    ballot: record.ballot,
  });
}

// The voter's failure detector: heartbeats decide whether it would support a new leader (V4). A
// wrong answer only costs an election, so none of this is persisted.

/** The sender of a heartbeat. */
export interface Heartbeat {
  readonly epoch: number;
  readonly owner: OwnerId;
  /** The address for clients. */
  readonly leader: string;
  /** Absent for the default. */
  readonly electionTimeoutMs?: number;
}

export class LeaderFailureDetector {
  #heartbeat: Heartbeat | undefined;
  #receivedAt = 0;
  /** The connection of the latest heartbeat. */
  #connection: number | undefined;
  #disconnectedAt: number | undefined;

  /** Records a heartbeat, unless it is from an older epoch. */
  recordHeartbeat(heartbeat: Heartbeat, connection: number, now: number): void {
    if (this.#heartbeat && heartbeat.epoch < this.#heartbeat.epoch) return;
    this.#heartbeat = heartbeat;
    this.#receivedAt = now;
    this.#connection = connection;
    this.#disconnectedAt = undefined;
  }

  connectionClosed(connection: number, now: number): void {
    if (connection === this.#connection) this.#disconnectedAt ??= now;
  }

  /** V4: whether the leader seems to be alive. */
  isAlive(now: number): boolean {
    if (!this.#heartbeat || now - this.#receivedAt >= this.electionTimeoutMs) return false;
    return this.#disconnectedAt === undefined || now - this.#disconnectedAt < LEADER_DISCONNECTED_MS;
  }

  /** That of the latest leader. */
  get electionTimeoutMs(): number {
    return this.#heartbeat?.electionTimeoutMs ?? ELECTION_TIMEOUT_MS_MIN;
  }

  /** The latest leader, alive or not. */
  get leader(): Heartbeat | undefined {
    return this.#heartbeat;
  }
}
