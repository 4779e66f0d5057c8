// Decides when a leader may relay messages: only while no other leader can (P1, P2).
//
// Storage nodes fence the writes of a deposed leader, but messages never reach a node. A quorum
// round for each message would cost more than relaying it. So pub/sub relies on time: a leader
// stops when its lease runs out, and its successor waits for that. The same lease decides when a
// leader may change tokens, and call one unknown (A1).
import { LEASE_MS } from "../../../shared/limits.ts";
import { votesNeeded } from "../../../shared/model/cluster-state.ts";
import type { LeadingTime } from "../../../shared/model/cluster-time.ts";
import { type Coroutine, sleep, wait } from "../coroutine.ts";
import type { Heartbeats } from "./heartbeats.ts";
import type { Epoch } from "../epoch.ts";

/** Allows for monotonic clocks whose rates differ by 12 %. */
const DRIFT_MS = 100;
const POLL_MS = 50;

export class RelayLease {
  readonly #epoch: Epoch;
  readonly #heartbeats: Heartbeats;
  readonly #time: LeadingTime;
  #hasOutwaitedPredecessor: boolean;

  constructor(epoch: Epoch, heartbeats: Heartbeats, time: LeadingTime) {
    this.#epoch = epoch;
    this.#heartbeats = heartbeats;
    this.#time = time;
    this.#hasOutwaitedPredecessor = heartbeats.holdsLock || epoch.number === 1; // P2
  }

  get isHeld(): boolean {
    const { timers } = this.#epoch;
    const { unconfirmedMs } = this.#heartbeats;
    // The monotonic clock stops while the machine sleeps, so only a later confirmation counts.
    this.#time.noticeSleep(timers.now);
    const isAwake = unconfirmedMs <= timers.now - this.#time.sleptAt;
    return this.#hasOutwaitedPredecessor && isAwake && unconfirmedMs <= LEASE_MS; // P1
  }

  *run(): Coroutine<void> {
    const { timers, leading } = this.#epoch;
    if (this.#hasOutwaitedPredecessor) return;
    while (leading.active() && !this.#isPredecessorFenced()) yield* wait(sleep(timers, POLL_MS));
    yield* wait(sleep(timers, LEASE_MS + DRIFT_MS));
    this.#hasOutwaitedPredecessor = true;
  }

  /**
   * Whether no earlier leader can renew its lease. Voters refuse it from their promise on. If etcd
   * elects the leader, the storage nodes renew leases, until the handshake raises their fence.
   */
  #isPredecessorFenced(): boolean {
    const { state, peers } = this.#epoch;
    return state.voters.length > 0 || peers.all().filter(({ up }) => up).length >= votesNeeded(state.members);
  }
}
