// The cluster of `holdfast/testing`, with timeouts that no slow machine reaches: its election
// timeout, and the `timeoutMs` of the clients from `cluster.connect`.
import { type ClusterOptions, startClusterFor, type TestCluster } from "../../coordinator/testing/test-cluster.ts";
import { connect, type ConnectOptions } from "../../shared/client/client.ts";
import { ELECTION_TIMEOUT_MS, PATIENT } from "./patient.ts";

export type { ClusterOptions, TestCluster };

/** The cluster always passes its addresses. */
const connectPatiently = ((addresses: readonly string[], options?: ConnectOptions) =>
  connect(addresses, { ...PATIENT, ...options })) as typeof connect;

export function startCluster(options: ClusterOptions = {}): Promise<TestCluster> {
  return startClusterFor(connectPatiently, { electionTimeoutMs: ELECTION_TIMEOUT_MS, ...options });
}
