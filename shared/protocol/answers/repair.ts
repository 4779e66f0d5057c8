// The answers of `repair`, which compares the replicas, and of `verify`, which scrubs their tables.

import type { NodeId } from "../../model/record.ts";
import type { Ok } from "../fields.ts";

export interface RepairProgress {
  readonly slotsTotal: number;
  readonly slotsCompared: number;
  readonly slotsDifferent: number;
  readonly keysRepaired: number;
  /** Slots that were skipped, because too few members answer or the slot is moving. */
  readonly slotsLeft: number;
}

/** One answer of a repair. The last one has `done: true`, or is an error. */
export interface RepairAnswer extends Ok, RepairProgress {
  readonly done: boolean;
  /** Nodes that did not answer, so their replicas were not compared. */
  readonly nodesLeft?: readonly NodeId[];
  /** Nodes with known damage. Their digests describe what was written, and not what can be read. */
  readonly nodesDamaged?: readonly NodeId[];
}

/** One answer of `verify`. The last one has `done: true` and the nodes, or is an error. */
export interface VerifyAnswer extends Ok {
  readonly done: boolean;
  /** Summed over all nodes. */
  readonly slotsChecked: number;
  readonly slotsTotal: number;
  readonly nodes?: readonly VerifiedNode[];
}

export interface VerifiedNode {
  readonly id: string;
  readonly result: "intact" | "damaged" | "unchecked";
  /** What is damaged. */
  readonly damage?: string;
  /** What happens next, or why it was not checked. */
  readonly problem?: string;
}
