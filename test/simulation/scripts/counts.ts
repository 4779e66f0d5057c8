// Scripted scenarios for counts (C16).
import { A, B, C, type ScriptedCluster, type Scripts, writes } from "./script.ts";

function count(cluster: ScriptedCluster): unknown {
  return cluster.must({ op: "scan", count: true, prefix: "list~" })["count"];
}

export const COUNT_SCRIPTS: Scripts = {
  // Each replica misses another key. So they all count the same number, and it is wrong.
  C16: {
    run(cluster) {
      for (const node of [A, B, C]) {
        const key = `list~${node}`;
        cluster.drop(writes({ to: [node], key }));
        cluster.must({ op: "put", key, value: "v" });
      }
      return count(cluster);
    },
    withRule: 3,
    withoutRule: 2,
  },

  "C16-corrected": {
    run(cluster) {
      const changes = Array.from({ length: 100 }, (_, number) => ({ op: "put", key: `list~${number}`, value: "v" }));
      cluster.must({ op: "atomic", changes });
      cluster.world.runFor(100); // replicas that differ would make the leader scan
      count(cluster);
      cluster.must({ op: "put", key: "list~0", value: "new" });
      cluster.world.runFor(100);
      return count(cluster);
    },
    withRule: 100,
    withoutRule: 101,
  },

  // The transaction is committed in its journal, and its key has not reached any replica yet.
  "C16-journal": {
    run(cluster) {
      cluster.delay(100, writes({ key: "list~1" }));
      const changes = ["list~1", "other"].map((key) => ({ op: "put", key, value: "v" }));
      cluster.must({ op: "atomic", changes });
      return count(cluster);
    },
    withRule: 1,
    withoutRule: 0,
  },
};
