// Scripted scenarios for members that start without their disks, which may return (M10).
import { decodeState } from "../../../shared/model/cluster-state.ts";
import type { Passing } from "../world/network.ts";
import { B, C, type ScriptedCluster, type Scripts, step } from "./script.ts";

const JOIN_B = { op: "join", node: "B", address: B };
const JOIN_C = { op: "join", node: "C", address: C };

/** Restarts a node on an empty disk. @returns a function that restarts it on its own */
export function unmount(cluster: ScriptedCluster, address: string): () => void {
  const { world } = cluster;
  const node = cluster.node(address);
  const { disk } = node;
  world.crashNode(address);
  node.wipe();
  world.startNode(address);
  return () => {
    world.crashNode(address);
    node.disk = disk;
    world.startNode(address);
  };
}

/** Lets the cluster settle. @returns whether the node has had to empty a slot meanwhile */
function fateOf(cluster: ScriptedCluster, address: string): "kept" | "emptied" {
  let isEmptied = false as boolean;
  cluster.node(address).onWipe = () => void (isEmptied = true);
  cluster.world.runFor(15_000);
  return isEmptied ? "emptied" : "kept";
}

/** Lets the cluster settle. @returns the nodes that have every slot */
export function replicasOf({ world }: ScriptedCluster): string {
  world.runFor(15_000);
  const { members, slots } = world.leader!.core!.state!;
  const ids = members.map(({ id }) => id).toSorted();
  return ids.filter((id) => slots.every((slot) => slot.members.includes(id))).join("");
}

/** Matches the proposals from the one on in which B has no slot left. */
function drainsB({ message }: Passing): boolean {
  if (message["op"] !== "accept") return false;
  return decodeState(String(message["state"])).slots.every(({ members }) => members.every((id) => id !== "B"));
}

function queuesOperation({ message }: Passing): boolean {
  return message["op"] === "accept" && decodeState(String(message["state"])).operations.length > 0;
}

export const REJOIN_SCRIPTS: Scripts = {
  // B and C start without their volumes. The operator stops both, and mounts one after the other.
  M10: {
    run(cluster) {
      const { world } = cluster;
      const [mountB, mountC] = [unmount(cluster, B), unmount(cluster, C)];
      for (const join of [JOIN_B, JOIN_C]) world.join(join);
      world.runFor(10_000);
      world.crashNode(C);
      mountB();
      world.runFor(3_000);
      mountC();
      world.join(JOIN_C);
      return fateOf(cluster, C);
    },
    withRule: "kept",
    withoutRule: "emptied",
  },

  // B's removal is queued, but has moved nothing when its disk returns. The leader changes, too.
  "M10-returned": {
    run(cluster) {
      const mount = unmount(cluster, B);
      const end = cluster.drop(step("seal"));
      cluster.world.join(JOIN_B);
      cluster.runUntilSent(step("seal"));
      mount();
      cluster.failOver();
      end();
      return [fateOf(cluster, B), replicasOf(cluster)];
    },
    withRule: ["kept", "ABC"],
    withoutRule: ["emptied", "ABC"],
  },

  // Slots with two copies are about to do without B, when it returns.
  "M7-returned": {
    copies: 2,
    run(cluster) {
      const { world } = cluster;
      world.crashNode(B);
      const release = cluster.hold(queuesOperation);
      cluster.runUntilSent(queuesOperation);
      world.startNode(B);
      cluster.runUntilSent(step("roles"));
      release();
      return fateOf(cluster, B);
    },
    withRule: "kept",
    withoutRule: "emptied",
  },

  "M10-refill": {
    run(cluster) {
      const mount = unmount(cluster, B);
      const end = cluster.drop(drainsB);
      cluster.world.join(JOIN_B);
      cluster.runUntilSent(drainsB);
      mount();
      cluster.world.runFor(3_000);
      end();
      return replicasOf(cluster);
    },
    withRule: "ABC",
    withoutRule: "AC",
  },

  // The join is sent only once, as by `up`.
  "M10-sequel": {
    run(cluster) {
      unmount(cluster, B);
      cluster.world.runFor(1_000);
      cluster.send(JOIN_B);
      cluster.runUntilSent(step("seal"));
      cluster.failOver();
      return replicasOf(cluster);
    },
    withRule: "ABC",
    withoutRule: "AC",
  },

  // B joins with its own disk during the removal, but the leader's greetings are lost. Then B
  // misses the addition, too.
  "M10-member": {
    run(cluster) {
      const { world } = cluster;
      const mount = unmount(cluster, B);
      const allowSeals = cluster.drop(step("seal"));
      world.join(JOIN_B);
      cluster.runUntilSent(step("seal"));
      const reconnect = cluster.drop(
        ({ to, message }) => to === B && ("position" in message || message["op"] === "adopt"),
      );
      mount();
      world.join(JOIN_B);
      world.runFor(3_000);
      allowSeals();
      world.runFor(10_000);
      reconnect();
      return replicasOf(cluster);
    },
    withRule: "ABC",
    withoutRule: "AC",
  },

  "M10-operator": {
    run(cluster) {
      unmount(cluster, B);
      cluster.world.join(JOIN_B);
      cluster.runUntilSent(step("seal"));
      cluster.ask({ op: "removenode", node: "B" });
      return replicasOf(cluster);
    },
    withRule: "AC",
    withoutRule: "ABC",
  },
};
