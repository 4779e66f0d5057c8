// The answers about topology operations: their plan, their progress, and the list of `ops`.
import type { Ok } from "../fields.ts";
import { about, choice, COUNT, list, MS, NODE_ID, object, optional, ref, TEXT, type TypeOf } from "./schema.ts";

const PHASE = choice("queued", "moving", "waiting", "cancelling", "done", "failed", "cancelled");
export type OperationPhase = TypeOf<typeof PHASE>;

export const OPERATION = object({
  operation: about(TEXT, "id of the operation"),
  kind: choice("addnode", "removenode", "setreplica", "replace", "zones"),
  node: optional(NODE_ID, "the node that `addnode` adds"),
  /** As typed: `addnode C 127.0.0.1:5003`. */
  command: TEXT,
  phase: PHASE,
  slotsMoved: COUNT,
  slotsTotal: COUNT,
  keysMoved: COUNT,
  keysTotal: COUNT,
  bytesMoved: COUNT,
  elapsedMs: MS,
  /** How long clients had to wait for each slot. */
  holdMs: optional(object({ p50: MS, p99: MS, max: MS })),
  /** Only while it is queued. */
  ahead: optional(COUNT, "operations that run before this one"),
  /** Why it waits or has failed, or what to know at the end: `under-replicated: …`. */
  notes: optional(list(TEXT)),
  endedAgoMs: optional(MS),
});
export interface OperationStatus extends TypeOf<typeof OPERATION> {}

/** One answer of a topology operation. The last one has `done: true`, or is an error. */
export interface ProgressAnswer extends Ok, OperationStatus {
  readonly done: boolean;
}

const PLAN_NODE = object({
  id: NODE_ID,
  slotsBefore: COUNT,
  slotsAfter: COUNT,
  slotsIn: COUNT,
  slotsOut: COUNT,
  keysIn: COUNT,
  keysOut: COUNT,
  bytesIn: COUNT,
  bytesOut: COUNT,
});

export const PLAN = object({
  command: TEXT,
  slots: COUNT,
  keys: COUNT,
  bytes: COUNT,
  copiesBefore: COUNT,
  copiesAfter: COUNT,
  nodes: list(PLAN_NODE),
  notes: list(TEXT),
});
export interface PlanAnswer extends Ok, TypeOf<typeof PLAN> {}

export const OPS = object({
  leaderSinceMs: about(MS, "how long this leader has led; it lists what has ended since"),
  pace: about<number>({ ...COUNT, minimum: 1 }, "the share of a node's time for moves and repairs, in percent"),
  operations: list(ref<OperationStatus>("Operation")),
});
export interface OpsAnswer extends Ok, TypeOf<typeof OPS> {}
