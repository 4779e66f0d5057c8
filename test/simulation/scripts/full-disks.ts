// Scripted scenarios for full disks (C17). full-disks.test.ts has more of them.
import type { Admission } from "../../../shared/protocol/node-messages.ts";
import { A, B, C, KEY, resultOf, type ScriptedCluster, type Scripts, writes } from "./script.ts";

export function fill(cluster: ScriptedCluster, admission: Admission, nodes: readonly string[] = [A, B, C]): void {
  for (const node of nodes) cluster.node(node).disk.admission = admission;
}

/** The disks fill up between the commit of a transaction and the write of `KEY`. */
export function commitAndFill(cluster: ScriptedCluster, admission: Admission): void {
  const release = cluster.hold(writes({ key: KEY }));
  cluster.must({ op: "atomic", changes: [{ op: "put", key: KEY, value: "new" }] });
  fill(cluster, admission);
  cluster.world.runFor(20);
  release();
}

export const FULL_DISK_SCRIPTS: Scripts = {
  C17: {
    run(cluster) {
      commitAndFill(cluster, "deletes");
      return cluster.get();
    },
    withRule: "new",
    withoutRule: "NO_QUORUM",
  },

  "C17-refuse": {
    run(cluster) {
      fill(cluster, "deletes", [B, C]);
      cluster.world.runFor(500);
      return resultOf(cluster.ask({ op: "put", key: KEY, value: "new" }));
    },
    withRule: "DISK_FULL",
    withoutRule: "ok",
  },
};
