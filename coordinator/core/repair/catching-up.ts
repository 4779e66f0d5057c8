// Decides whether a node is still catching up since it has connected. Heartbeats tell the node, whose
// readiness probe waits for that, and so does `status --wait`.
//
// A node has caught up when no operation still gives it slots, and each of its slots has been
// without a hint (hints.ts) once. Under steady writes, there may never be a moment at which all are.

import { SLOTS } from "../../../shared/limits.ts";
import { isAbsent } from "../../../shared/model/cluster-state.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { Epoch } from "../epoch.ts";
import type { Peer } from "../replicas/peers.ts";

interface Progress {
  /** Identifies the connection. */
  readonly handshakes: number;
  /** The first slot that was not found in sync yet. */
  slot: number;
}

export class CatchingUp {
  readonly #epoch: Epoch;
  readonly #progress = new WeakMap<Peer, Progress>();

  constructor(epoch: Epoch) {
    this.#epoch = epoch;
  }

  /** @param id Of a node, or of a coordinator's vote. */
  includes(id: string): boolean {
    const peer = this.#epoch.peers.get(id as NodeId);
    if (!peer) return false;
    if (!peer.up || this.#awaitsSlots(peer)) {
      this.#progress.delete(peer);
      return true;
    }
    const known = this.#progress.get(peer);
    const progress = known?.handshakes === peer.handshakes ? known : { handshakes: peer.handshakes, slot: 0 };
    this.#progress.set(peer, progress);
    while (progress.slot < SLOTS && this.#isInSync(peer, progress.slot)) progress.slot++;
    return progress.slot < SLOTS;
  }

  #awaitsSlots({ id, member }: Peer): boolean {
    const { operations } = this.#epoch.state;
    const isNamed = operations.some(
      ({ change }) => change.op !== "removenode" && "node" in change && change.node === id,
    );
    return isNamed || isAbsent(member);
  }

  #isInSync({ id, confirmed }: Peer, slot: number): boolean {
    if (!this.#epoch.slot(slot).members.includes(id)) return true;
    return confirmed[slot] === 1 && !this.#epoch.hints.has(id, slot);
  }
}
