// `require("holdfast/testing")`. As in embedded/commonjs.ts, Node's own loader loads the servers
// outside Jest's sandbox, and the clients are those of `require("holdfast")`.

import { runInThisContext } from "node:vm";
import { connect } from "./client.ts";

export { advanceClockOf as advanceClock } from "./requests/test-clock.ts";

const CLUSTER = "../../../bundle/coordinator/testing/test-cluster.js";

/** The types of this entry are in coordinator/testing/commonjs.d.cts. */
interface Testing {
  readonly TestCluster: unknown;
  readonly startClusterFor: (connectClient: typeof connect, options?: object) => Promise<unknown>;
}

const { createRequire } = (runInThisContext("process") as NodeJS.Process).getBuiltinModule("node:module");
const testing = createRequire(__filename)(CLUSTER) as Testing;

export const { TestCluster } = testing;

export function startCluster(options?: object): Promise<unknown> {
  return testing.startClusterFor(connect, options);
}
