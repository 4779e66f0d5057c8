// A real cluster inside one process, for the tests of applications:
//
//   import { startCluster } from "holdfast/testing";
//
//   await using cluster = await startCluster({ nodes: 3 });
//   const kv = await cluster.connect();
//
// This is the entry for `import`. That for `require` is shared/client/testing-commonjs.ts.

import { connect } from "../../shared/client/client.ts";
import { type ClusterOptions, startClusterFor, type TestCluster } from "./test-cluster.ts";

export { type ClusterOptions, TestCluster } from "./test-cluster.ts";

/**
 * Starts a cluster, and waits until it is ready. Close it at the end: it keeps the process alive.
 * @throws KvError BAD_REQUEST if an option is out of range
 */
export function startCluster(options: ClusterOptions = {}): Promise<TestCluster> {
  return startClusterFor(connect, options);
}
