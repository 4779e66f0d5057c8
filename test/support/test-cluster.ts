// The cluster of `holdfast/testing`, with an election timeout that no slow machine reaches.
import * as testing from "../../coordinator/testing/cluster.ts";
import { ELECTION_TIMEOUT_MS } from "./patient.ts";

export type { ClusterOptions, TestCluster } from "../../coordinator/testing/cluster.ts";

export function startCluster(options: testing.ClusterOptions = {}): Promise<testing.TestCluster> {
  return testing.startCluster({ electionTimeoutMs: ELECTION_TIMEOUT_MS, ...options });
}
