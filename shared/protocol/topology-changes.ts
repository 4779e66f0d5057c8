// The changes that a topology operation can have in the cluster state: those that operators
// request, and those that the leader starts by itself.
import type { NodeId } from "../model/record.ts";
import type { OperationName, RequestOf } from "./operations.ts";

type Requested<Op extends OperationName> = Op extends unknown ? Omit<RequestOf<Op>, "id"> : never;

/** How the leader starts and ends the replacement of a node. */
export interface ReplaceChange {
  readonly op: "replace";
  readonly node: NodeId;
  readonly as: "away" | "replaced" | "up";
}

/** How the leader records the zones of nodes. */
export interface ZonesChange {
  readonly op: "zones";
  readonly zones: Readonly<Record<NodeId, string>>;
}

/** How the leader removes a member that has joined without its disk. Older ones see a plain removal. */
export interface RejoinChange extends Requested<"removenode"> {
  /** Takes its place in the queue when it ends (M10). */
  readonly addition: Requested<"addnode">;
}

export type OperationChange =
  | Requested<"addnode" | "removenode" | "setreplica">
  | ReplaceChange
  | ZonesChange
  | RejoinChange;
