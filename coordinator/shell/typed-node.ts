// Finds the node that a user has named in `status` or `switch`. A command that changes the cluster
// takes only an id, because the rows shift when a node leaves.
import type { NodeStatus } from "../../shared/protocol/answers/status.ts";

/** The node with this id, or else the one in this row of `nodes`, counted from 1. */
export function typedNode(nodes: readonly NodeStatus[], typed: string): NodeStatus | undefined {
  return nodes.find(({ id }) => id === typed) ?? nodes.find((_, index) => String(index + 1) === typed);
}
