// The cluster of `holdfast/testing`, with timeouts that no slow machine reaches: its election
// timeout, and the `timeoutMs` of the clients from `cluster.connect`.
import { type ClusterOptions, startClusterFor, type TestCluster } from "../../coordinator/testing/test-cluster.ts";
import { connect } from "../../shared/client/client.ts";
import { ELECTION_TIMEOUT_MS, PATIENT } from "./patient.ts";

export type { ClusterOptions, TestCluster };

const connectPatiently: typeof connect = (addresses, options) => connect(addresses, { ...PATIENT, ...options });

export function startCluster(options: ClusterOptions = {}): Promise<TestCluster> {
  return startClusterFor(connectPatiently, { electionTimeoutMs: ELECTION_TIMEOUT_MS, ...options });
}
