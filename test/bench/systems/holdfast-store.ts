// Starts a Holdfast cluster as users do: storage nodes, and one coordinator that also serves HTTP.
import { freePort } from "../../support/ports.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { nameOfBuild } from "../report/figures.ts";
import { residentMiB, type Roles } from "./process-figures.ts";
import type { Store } from "./store.ts";

export interface HoldfastStore extends Store {
  readonly cluster: ClusterProcess;
}

/**
 * @param nodes Storage nodes. Keys have three copies, or fewer if there are fewer nodes.
 * @param build Folder of another build to run instead of this one.
 */
export async function startHoldfast(nodes: number, build?: string): Promise<HoldfastStore> {
  const http = await freePort();
  const cluster = await ClusterProcess.start({ nodes, rf: Math.min(3, nodes), http, build });
  const roles = (): Roles => [
    { role: "coordinator", pid: cluster.coordinator.child.pid ?? 0 },
    ...cluster.nodeIds.map((id) => ({ role: "nodes", pid: cluster.node(id).child.pid ?? 0 })),
  ];
  return {
    name: nameOfBuild(build),
    version: `${nodes} nodes, ${Math.min(3, nodes)} copies, level quorum: on disk at a majority`,
    target: { store: "holdfast", address: cluster.address, build },
    http: `http://127.0.0.1:${http}`,
    get roles() {
      return roles();
    },
    cluster,
    stop: () => cluster.close(),
  };
}

/** Resident memory of the largest node. */
export function largestNodeMiB({ cluster }: HoldfastStore): number {
  return Math.max(...cluster.nodeIds.map((id) => residentMiB(cluster.node(id).child.pid ?? 0)));
}
