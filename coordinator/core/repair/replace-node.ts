// Replaces dead nodes automatically. An example with the default times, after B is declared down:
//
//   - After 6 seconds B is `away`: slots that cannot be written without B drop it as a member.
//     That happens at once if B has ended, holds little data, and a client needs it (M11).
//   - After 10 minutes (`--replace-after`) B is `replaced`: other nodes get copies of its slots. If
//     a topology operation waits for B and a drop does not help it, that happens after 6 seconds.
//   - When B is back, it gets its slots back. If it ends again first, it is dropped again.
//
// A node that only the leader cannot reach is not down. But it counts as down here if it has one of
// two copies, because its keys would wait for as long as that lasts.
//
// Each of these is a topology operation, so `ops` shows it, and the next leader continues it. The
// times count only while this process runs: if it was suspended, the nodes were probably not down.

import {
  type ClusterState,
  isAbsent,
  type Member,
  type TopologyOperation,
} from "../../../shared/model/cluster-state.ts";
import { type Coroutine, run, sleep, wait } from "../coroutine.ts";
import { DEADLINE_MS_DEFAULT, MOVE_BYTES_MAX, MOVE_KEYS_MAX } from "../../../shared/limits.ts";
import type { ReplaceChange } from "../../../shared/protocol/topology-changes.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { movesForChange, preview } from "../rebalance/change.ts";
import { askNodes, slotSizes } from "../rebalance/slot-sizes.ts";
import type { Topology } from "../rebalance/topology.ts";
import type { Peer } from "../replicas/peers.ts";
import type { Epoch } from "../epoch.ts";
import { inSlices } from "../work.ts";

const CHECK_MS = 500;
/**
 * A longer gap between two checks means that this process was suspended. The rest does not count.
 */
const CHECK_GAP_MS_MAX = 1_000;
/** How long a node has to answer before it gets its slots back. */
const RETURNED_AFTER_MS = 1_000;
/** A running node whose connections have broken is connected again within this time. */
const RECONNECTED_MS = 200;

export interface ReplacementTimes {
  /**
   * If a node is down for this long, slots that cannot be written without it drop it as a member
   * (M2).
   */
  readonly awayAfterMs: number;
  /** `--replace-after`: if a node is down for this long, other nodes get its slots. 0: never. */
  readonly replaceAfterMs: number;
}

export class NodeReplacement {
  readonly #epoch: Epoch;
  readonly #topology: Topology;
  readonly #after: ReplacementTimes;
  readonly #times = new Map<NodeId, NodeTimes>();
  /** Nodes with a request that is being considered, or that the voters have not accepted yet. */
  readonly #requested = new Set<NodeId>();
  /** The latest end of each node that a request has met. */
  readonly #ends = new WeakMap<Peer, End>();

  constructor(epoch: Epoch, topology: Topology, after: ReplacementTimes) {
    this.#epoch = epoch;
    this.#topology = topology;
    this.#after = after;
    epoch.fallback.onNeeded = (id) => this.#needed(epoch.peers.get(id));
  }

  /** Runs until the leadership ends. */
  *run(): Coroutine<void> {
    const { timers, active } = this.#epoch;
    let before = timers.now;
    while (active()) {
      this.#checkAll(Math.min(CHECK_GAP_MS_MAX, timers.now - before));
      before = timers.now;
      yield* wait(sleep(timers, timers.untilBeat(CHECK_MS)));
    }
  }

  #checkAll(stepMs: number): void {
    const { peers, state } = this.#epoch;
    for (const peer of peers.all()) {
      const { id, member, up } = peer;
      const seen: NodeTimes = this.#times.get(id) ?? { downMs: 0, upMs: 0 };
      this.#times.set(id, seen);
      seen.downMs = this.#countsAsDown(peer) ? seen.downMs + stepMs : 0;
      seen.upMs = up ? seen.upMs + stepMs : 0;
      this.#checkNode(member, seen, state);
    }
    for (const id of this.#times.keys()) if (!peers.get(id)) this.#times.delete(id);
  }

  /** M11. After its drop it still does, so that other nodes replace it in time. */
  #countsAsDown(peer: Peer): boolean {
    const { timers, fallback } = this.#epoch;
    if (peer.state(timers.now) === "down") return true;
    return peer.isLost(timers.now) && (isAbsent(peer.member) || fallback.isMissed(peer.id));
  }

  #checkNode(member: Member, { downMs, upMs }: NodeTimes, state: ClusterState): void {
    const { id, state: now } = member;
    const { awayAfterMs, replaceAfterMs } = this.#after;
    if (this.#requested.has(id)) return;
    const leaving = queued(state, id, "away", "replaced");
    if (leaving) {
      // The node came back before it was fully replaced. What has moved returns to it afterwards.
      if (upMs >= RETURNED_AFTER_MS) this.#topology.cancel(leaving.id);
      return;
    }
    // A node that is getting its slots back may die again, and is then treated like any other.
    if (isAbsent(member) && upMs >= RETURNED_AFTER_MS && !queued(state, id, "up"))
      return this.#request({ op: "replace", node: id, as: "up" });
    const replaced = { op: "replace", node: id, as: "replaced" } as const;
    // Also if it has no slots: others are not to be given to it.
    if (downMs >= awayAfterMs && now !== "replaced" && this.#topology.waitsFor(id) && !this.#isDropUrgent(member))
      return this.#request(replaced);
    if (replaceAfterMs > 0 && downMs >= replaceAfterMs && (now === "up" || now === "away"))
      return this.#requestMove(replaced, state);
    if (downMs >= awayAfterMs) this.#drop(member);
  }

  /** M11: a replacement would wait for its turn. So a drop is tried first, once in each state. */
  #isDropUrgent({ id, state }: Member): boolean {
    const isTried = this.#times.get(id)?.considered === this.#epoch.state;
    return state === "up" && !isTried && this.#epoch.fallback.isMissed(id);
  }

  /** An absent member may still have slots: it came back during its drop, or during a refill. */
  #drop(member: Member): void {
    const { state, fallback } = this.#epoch;
    const { id } = member;
    if (this.#requested.has(id) || queued(state, id, "away", "replaced")) return;
    if (member.state === "up" || (isAbsent(member) && fallback.isMissed(id)))
      this.#requestMove({ op: "replace", node: id, as: "away" }, state);
  }

  /** M11: called for as long as a client's request needs this node. */
  #needed(peer: Peer | undefined): void {
    if (!peer?.hasEnded) return;
    const end = this.#ends.get(peer);
    if (end?.handshakes !== peer.handshakes) this.#measure(peer);
    else if (end.isCheap) this.#drop(peer.member);
  }

  #measure(peer: Peer): void {
    const end: End = { handshakes: peer.handshakes, isCheap: false };
    this.#ends.set(peer, end);
    peer.awaitedUntil = this.#epoch.timers.now + DEADLINE_MS_DEFAULT;
    run(isCheapToDrop(this.#epoch, peer)).whenDone((isCheap) => {
      end.isCheap = isCheap;
      if (!isCheap || !peer.hasEnded || !this.#epoch.active()) {
        peer.awaitedUntil = -Infinity;
        return;
      }
      this.#drop(peer.member);
      this.#topology.resume(); // an earlier drop may have paused while the node answered
    });
  }

  /**
   * Requests a change only if it moves something. That is computed once for each state, because it
   * takes milliseconds.
   */
  #requestMove(change: ReplaceChange, state: ClusterState): void {
    const seen = this.#times.get(change.node);
    if (seen?.considered === state && seen.consideredAs === change.as) return;
    if (seen) Object.assign(seen, { considered: state, consideredAs: change.as });
    const { timers, peers, active } = this.#epoch;
    this.#requested.add(change.node);
    run(inSlices(timers, movesForChange(preview(state, change), change))).whenDone(({ length }) => {
      this.#requested.delete(change.node);
      const peer = peers.get(change.node);
      if (!peer || !(peer.hasEnded || this.#countsAsDown(peer))) this.#times.delete(change.node);
      else if (length > 0 && active()) this.#request(change);
    });
  }

  #request(change: ReplaceChange): void {
    this.#requested.add(change.node);
    run(this.#topology.request(change, () => undefined)).whenDone(() => this.#requested.delete(change.node));
  }
}

/** The operation that gives the node one of these states. */
function queued(state: ClusterState, node: NodeId, ...states: ReplaceChange["as"][]): TopologyOperation | undefined {
  return state.operations.find(
    ({ change }) => change.op === "replace" && change.node === node && states.includes(change.as),
  );
}

/** Waiting for a node only saves its refill. That does not pay if one batch holds all of its data. */
function* isCheapToDrop(epoch: Epoch, { id, link }: Peer): Coroutine<boolean> {
  const { timers } = epoch;
  const reconnected = sleep(timers, Math.max(0, link.downSince + RECONNECTED_MS - timers.now));
  const { sizeOf, unknownSlots } = slotSizes(epoch, yield* askNodes(epoch, true));
  yield* wait(reconnected);
  const sizes = epoch.slots.filter(({ members }) => members.includes(id)).map(({ slot }) => sizeOf(slot));
  const keys = sizes.reduce((sum, size) => sum + size.keys, 0);
  const bytes = sizes.reduce((sum, size) => sum + size.bytes, 0);
  return unknownSlots === 0 && keys <= MOVE_KEYS_MAX && bytes <= MOVE_BYTES_MAX;
}

/** An end of a node's process. */
interface End {
  /** Those before it. */
  readonly handshakes: number;
  /** False until it is measured. */
  isCheap: boolean;
}

/** For how long a node has been down, or up, without a break. */
interface NodeTimes {
  downMs: number;
  upMs: number;
  /** The last change that was requested or found to move nothing, and in which state. */
  considered?: ClusterState;
  consideredAs?: ReplaceChange["as"];
}
