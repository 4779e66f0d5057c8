// A cluster in this process for tests of clients and adapters, which do not depend on replication.
// A scan visits every slot, so it has few. Only clients in this process know their number.
import { simulateSlots } from "../simulation/mutants/switches.ts";
import { startCluster, type TestCluster } from "../support/test-cluster.ts";

export function startSmallCluster(coordinators = 1): Promise<TestCluster> {
  simulateSlots(64);
  return startCluster({ nodes: 1, coordinators });
}
