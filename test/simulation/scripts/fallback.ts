// Scripted scenarios for the early drop of one of two copies (M11).
import { A, B, KEY, type ScriptedCluster, type Scripts, step, writes } from "./script.ts";

/** The put of "unconfirmed" reaches only B, and stays in doubt. */
export function writeOnlyToB(cluster: ScriptedCluster): void {
  cluster.put("confirmed");
  cluster.drop(writes({ to: [A], value: "unconfirmed" }));
  cluster.ask({ op: "put", key: KEY, value: "unconfirmed", timeoutMs: 100 });
}

export function stateOfA({ world }: ScriptedCluster): string | undefined {
  return world.leader?.core?.state?.members.find(({ id }) => id === "A")?.state;
}

export const FALLBACK_SCRIPTS: Scripts = {
  // Once B has answered with its unconfirmed write, A must never answer with the value before.
  M11: {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      writeOnlyToB(cluster);
      world.crashNode(A);
      const fromB = cluster.get();
      world.crashNode(B);
      world.startNode(A);
      world.runFor(1_500);
      return [fromB, cluster.get()];
    },
    withRule: ["unconfirmed", "NO_QUORUM"],
    withoutRule: ["unconfirmed", "confirmed"],
  },

  // A second after a transaction, the leader itself empties its journal.
  "M11-idle": {
    members: 2,
    run(cluster) {
      cluster.must({ op: "atomic", changes: [{ op: "put", key: KEY, value: "new" }] });
      cluster.world.runFor(500);
      cluster.world.crashNode(A);
      cluster.world.runFor(5_000);
      return stateOfA(cluster);
    },
    withRule: "up",
    withoutRule: "away",
  },

  // B's disk is lost before A has been refilled.
  "M6-early": {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      cluster.put("before");
      world.crashNode(A);
      cluster.put("after");
      const endDrop = cluster.drop(step("incoming"));
      world.startNode(A);
      world.runFor(900);
      world.crashNode(B);
      world.lost.add(B);
      endDrop();
      world.runFor(10_000);
      const whileWaiting = cluster.get();
      cluster.must({ op: "removenode", node: "B", force: true });
      world.runUntil(() => world.leader !== undefined);
      return [whileWaiting, cluster.get()];
    },
    withRule: ["NO_QUORUM", "before"],
    withoutRule: ["NO_QUORUM", "NOT_FOUND"],
  },
};
