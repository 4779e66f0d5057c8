// A real cluster inside one process, for the tests of applications:
//
//   import { startCluster } from "holdfast/testing";
//
//   await using cluster = await startCluster({ nodes: 3 });
//   const kv = await cluster.connect();
//
// This is the entry for `import`. That for `require` is shared/client/testing-commonjs.ts.

import { connect, type KvClient } from "../../shared/client/client.ts";
import { advanceClockOf } from "../../shared/client/requests/test-clock.ts";
import { type ClusterOptions, startClusterFor, type TestCluster } from "./test-cluster.ts";

export { type ClusterOptions, TestCluster } from "./test-cluster.ts";

/**
 * Starts a cluster, and waits until it is ready. Close it at the end: it keeps the process alive.
 * @throws KvError BAD_REQUEST if an option is unknown or out of range
 */
export function startCluster(options: ClusterOptions = {}): Promise<TestCluster> {
  return startClusterFor(connect, options);
}

/**
 * Moves the clock of a store in memory forward, as `TestCluster.advanceClock` does for a cluster.
 * @param kv A client of `open(":memory:")`, or of a test cluster.
 * @throws KvError BAD_REQUEST for any other client, or unless `ms` is a whole number, 0 or more.
 * SHUTTING_DOWN after the store is closed
 */
export function advanceClock(kv: Pick<KvClient, "close">, ms: number): Promise<void> {
  // Not `KvClient`: this is also the type for `require`, whose class is another one.
  return advanceClockOf(kv, ms);
}
