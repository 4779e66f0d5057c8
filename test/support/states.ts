// Cluster states for tests of voters, which only store them.
import { encodeState, type ClusterState } from "../../shared/model/cluster-state.ts";
import { SLOTS } from "../../shared/limits.ts";

const UUID = "00000000-0000-4000-8000-000000000000";

/** The state of a cluster with one node, as text. @param nextOperation Makes states different */
export function stateWith(nextOperation: number): string {
  return encodeState({
    cluster: UUID,
    seed: 7,
    rf: 3,
    leader: { owner: UUID, address: "127.0.0.1:7401" },
    members: [{ id: "A", incarnation: UUID, address: "127.0.0.1:5001", weight: 1, state: "up" }],
    voters: [{ id: "A", kind: "node", address: "127.0.0.1:5001" }],
    operations: [],
    nextOperation,
    slots: Array.from({ length: SLOTS }, () => ({ members: ["A"], stamp: [1, 1] })),
  } as unknown as ClusterState);
}
