// The answers of `repair`, which compares the replicas, and of `verify`, which scrubs their tables.

import type { Ok } from "../fields.ts";
import { about, COUNT, list, NODE_ID, optional, type ValuesOf } from "./schema.ts";

const PROGRESS = {
  slotsTotal: COUNT,
  slotsCompared: COUNT,
  slotsDifferent: COUNT,
  keysRepaired: COUNT,
  slotsLeft: about(COUNT, "slots that could not be repaired, because too few members answer or the slot is moving"),
};
export interface RepairProgress extends ValuesOf<typeof PROGRESS> {}

export const REPAIR_FIELDS = {
  ...PROGRESS,
  nodesLeft: optional(list(NODE_ID), "nodes that did not answer, so their replicas were not compared"),
  /** Their digests describe what was written, and not what can be read. */
  nodesDamaged: optional(list(NODE_ID), "nodes with known damage on disk, which a repair cannot mend"),
};

/** One answer of a repair. The last one has `done: true`, or is an error. */
export interface RepairAnswer extends Ok, ValuesOf<typeof REPAIR_FIELDS> {
  readonly done: boolean;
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
