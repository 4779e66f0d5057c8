// The answers about topology operations: their plan, their progress, and the list of `ops`.
import type { NodeId } from "../../model/record.ts";
import type { Ok } from "../fields.ts";
import type { OperationChange } from "../topology-changes.ts";

export type OperationPhase = "queued" | "moving" | "waiting" | "cancelling" | "done" | "failed" | "cancelled";

export interface OperationStatus {
  readonly operation: string;
  readonly kind: OperationChange["op"];
  /** The node that `addnode` adds. */
  readonly node?: NodeId;
  /** As typed: `addnode C 127.0.0.1:5003`. */
  readonly command: string;
  readonly phase: OperationPhase;
  readonly slotsMoved: number;
  readonly slotsTotal: number;
  readonly keysMoved: number;
  readonly keysTotal: number;
  readonly bytesMoved: number;
  readonly elapsedMs: number;
  /** How long clients had to wait for each slot. */
  readonly holdMs?: { readonly p50: number; readonly p99: number; readonly max: number };
  /** While it is queued: how many operations come first. */
  readonly ahead?: number;
  /** Why it waits or has failed, or what to know at the end: `under-replicated: …`. */
  readonly notes?: readonly string[];
  readonly endedAgoMs?: number;
}

/** One answer of a topology operation. The last one has `done: true`, or is an error. */
export interface ProgressAnswer extends Ok, OperationStatus {
  readonly done: boolean;
}

export interface PlanAnswer extends Ok {
  readonly command: string;
  readonly slots: number;
  readonly keys: number;
  readonly bytes: number;
  readonly copiesBefore: number;
  readonly copiesAfter: number;
  readonly nodes: readonly {
    readonly id: NodeId;
    readonly slotsBefore: number;
    readonly slotsAfter: number;
    readonly slotsIn: number;
    readonly slotsOut: number;
    readonly keysIn: number;
    readonly keysOut: number;
    readonly bytesIn: number;
    readonly bytesOut: number;
  }[];
  readonly notes: readonly string[];
}

export interface OpsAnswer extends Ok {
  /** How long this leader has led. Older operations are not listed. */
  readonly leaderSinceMs: number;
  /** The share of a node's time for moves and repairs, in percent. */
  readonly pace: number;
  readonly operations: readonly OperationStatus[];
}
