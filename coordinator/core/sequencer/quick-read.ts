// The fast path of a quorum read (Q1), like the client's in quorum-read.ts. One replica sends
// the value, and the rest of a quorum sends only its version. If all versions match, that is the
// answer. Otherwise the batch falls back to reading all replicas (key-batch.ts).
import type { OpResult, ReadOp, ReadResult } from "../../../shared/protocol/node-messages.ts";
import { equal, type NodeId, type Stamp, type Version } from "../../../shared/model/record.ts";
import type { OpListener } from "../replicas/link.ts";
import type { Replicas } from "../replicas/replicas.ts";
import type { Epoch } from "../epoch.ts";
import type { Slot } from "./slot.ts";

export class QuickRead implements OpListener {
  /** In whole milliseconds. */
  readonly sentAt: number;
  readonly #replicas: Replicas;
  readonly #slot: Slot;
  readonly #stamp: Stamp;
  readonly #ended: (found: ReadResult | undefined) => void;
  #missing: number;
  #version: Version | undefined;
  #result: ReadResult | undefined;
  #isOver = false;

  /** @param ended Called once, with undefined if the batch has to fall back */
  constructor({ timers, replicas }: Epoch, slot: Slot, ended: (found: ReadResult | undefined) => void) {
    this.sentAt = Math.floor(timers.now);
    this.#replicas = replicas;
    this.#slot = slot;
    this.#stamp = slot.stamp;
    this.#missing = slot.quorum;
    this.#ended = ended;
  }

  start(key: string): void {
    const { slot, members, quorum } = this.#slot;
    const stamp = this.#stamp;
    let asked = 0;
    for (let place = 0; place < members.length && asked < quorum; place++) {
      // Reads in the same millisecond go to the same nodes, so that they batch well.
      const node = members[(this.sentAt + place) % members.length] as NodeId;
      if (this.#replicas.status(node) !== "up") continue;
      // Two literals, because copying an object takes longer than the rest of this method.
      const op: ReadOp =
        asked++ === 0 ? { op: "read", slot, stamp, key } : { op: "read", slot, stamp, key, versionOnly: true };
      this.#replicas.send(node, op, this);
    }
    if (asked < quorum) this.end();
  }

  settled(_node: NodeId, result: OpResult): void {
    if (this.#isOver) return;
    const { version, value } = result as Partial<ReadResult>;
    if (version === undefined || (this.#version && !equal(version, this.#version))) return this.end();
    this.#version = version;
    if (value !== undefined) this.#result = result as ReadResult;
    if (--this.#missing > 0) return;
    // The slot may have moved meanwhile. Its new members can have newer values.
    this.end(this.#slot.stamp === this.#stamp ? this.#result : undefined);
  }

  /** The value is large, so the replica has sent only its version. */
  leftOut(): void {
    this.end();
  }

  end(found?: ReadResult): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#ended(found);
  }
}
