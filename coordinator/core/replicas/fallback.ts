// Connects clients' requests with the loss of one of two copies (M11).
//
// A quorum of two is both, and the other copy alone must not answer: it may have an unconfirmed
// write, or lack one of a newer leader. So such a slot serves again only after a move has dropped
// the missing node (../repair/replace-node.ts). This file reports the requests that need that move,
// and names the node in their errors, so that clients can wait for it.
import { type ErrorCode, KvError } from "../../../shared/errors.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { Slot } from "../sequencer/slot.ts";
import type { Replicas } from "./replicas.ts";

/** The errors that a missing replica causes. */
const CODES: ReadonlySet<ErrorCode> = new Set(["NO_QUORUM", "TIMEOUT", "MOVING"] as const);

export class Fallback {
  /** Called repeatedly while a request needs this node. */
  onNeeded: (node: NodeId) => void = () => undefined;
  readonly #replicas: Replicas;
  readonly #slots: readonly Slot[];

  constructor(replicas: Replicas, slots: readonly Slot[]) {
    this.#replicas = replicas;
    this.#slots = slots;
  }

  /** A client's request needs a quorum of this slot. */
  needs(slot: number): void {
    const node = this.#missingIn(slot);
    if (node !== undefined) this.onNeeded(node);
  }

  /** Whether a slot would serve again without this node. */
  isMissed(node: NodeId): boolean {
    return this.#slots.some(({ slot }) => this.#missingIn(slot) === node);
  }

  /** Adds `waitsFor` if one of these slots serves again once a node is back or dropped. */
  explain(error: KvError, slots: readonly number[]): KvError {
    if (!CODES.has(error.code)) return error;
    const waitsFor = slots.map((slot) => this.#missingIn(slot)).find((node) => node !== undefined);
    return waitsFor === undefined ? error : new KvError(error.code, error.message, { ...error.details, waitsFor });
  }

  /** The one of two members that does not answer, if the other one does. */
  #missingIn(slot: number): NodeId | undefined {
    const { members } = this.#slots[slot] as Slot;
    if (members.length !== 2) return undefined;
    const [one, other] = members as readonly [NodeId, NodeId];
    const isFirstUp = this.#replicas.status(one) === "up";
    if (isFirstUp === (this.#replicas.status(other) === "up")) return undefined;
    return isFirstUp ? other : one;
  }
}
