// Scripted scenarios for slots that are down to one copy, and a stale one (M6).
import { damage, restartWithDamagedLog } from "../scenarios/damage.ts";
import { readerAt } from "./direct-reads.ts";
import { A, B, KEY, type Script, type ScriptedCluster, type Scripts, step } from "./script.ts";

export const FORCE_A = { op: "removenode", node: "A", force: true };

/** Kills B, and runs the clock until all slots do without it. */
export function leaveOutB({ world }: ScriptedCluster): void {
  world.crashNode(B);
  world.runUntil(
    () => world.leader?.core?.state?.slots.every(({ members }) => members.every((id) => id !== "B")) === true,
  );
  world.runFor(2_000);
}

/** A's machine is lost, and then B returns. */
export function loseA({ world }: ScriptedCluster): void {
  world.crashNode(A);
  world.lost.add(A);
  world.startNode(B);
  world.runFor(15_000);
}

/** No node has found the damage yet. */
export function damageKeyAtA(cluster: ScriptedCluster): void {
  damage(cluster.node(A).disk, cluster.slotOf(KEY), [KEY], false);
}

/** After these events B has to have the key. Without the rule, a checker objects. */
function keptAtB(events: (cluster: ScriptedCluster) => void): Script {
  return {
    members: 2,
    run(cluster) {
      cluster.put("confirmed");
      try {
        events(cluster);
        cluster.world.runFor(15_000);
      } catch (error) {
        if (/M6:|N13:/.test(String(error))) return "erased";
        throw error;
      }
      return cluster.stored(B)?.value;
    },
    withRule: "confirmed",
    withoutRule: "erased",
  };
}

const DAMAGED_SOURCE = keptAtB((cluster) => {
  leaveOutB(cluster);
  damageKeyAtA(cluster);
  cluster.world.startNode(B);
});

export const STALE_COPY_SCRIPTS: Scripts = {
  M6: keptAtB((cluster) => {
    leaveOutB(cluster);
    loseA(cluster);
  }),

  "M6-source": DAMAGED_SOURCE,
  "M6-undo": DAMAGED_SOURCE,

  // The read finds the damage, B repairs it (N14), and only then B leaves.
  "M6-shrink": keptAtB((cluster) => {
    damageKeyAtA(cluster);
    cluster.must({ op: "removenode", node: "B" });
    cluster.must({ op: "addnode", node: "B", address: B });
  }),

  // B returns during the move that leaves it out.
  "M6-returned": keptAtB((cluster) => {
    const { world } = cluster;
    world.crashNode(B);
    const release = cluster.hold(step("seal"));
    cluster.runUntilSent(step("seal"));
    world.startNode(B);
    world.runFor(900);
    damageKeyAtA(cluster);
    release();
  }),

  "M6-healing": keptAtB((cluster) => {
    leaveOutB(cluster);
    damageKeyAtA(cluster);
    cluster.world.startNode(B);
    restartWithDamagedLog(cluster.world, B);
  }),

  // A client with an old placement asks B, before and after a restart.
  "M6-role": {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      cluster.put("old");
      leaveOutB(cluster);
      cluster.put("new");
      loseA(cluster);
      const reads = (): unknown[] => [
        readerAt(cluster, B)(),
        world.ask({ op: "read", key: KEY }, 1_000, B)["value"] ?? "refused",
      ];
      const before = reads();
      cluster.drop(step("drop"));
      world.crashNode(B);
      world.startNode(B);
      world.runFor(3_000);
      return [...new Set([...before, ...reads()])];
    },
    withRule: ["refused"],
    withoutRule: ["old"],
  },

  // B returns when the cluster wants only one copy, and no move empties it.
  "M6-space": {
    members: 2,
    slots: 1,
    run(cluster) {
      const { world } = cluster;
      cluster.put("old");
      leaveOutB(cluster);
      cluster.must({ op: "setreplica", rf: 1 });
      cluster.drop(step("incoming"));
      world.startNode(B);
      world.runFor(15_000);
      return cluster.stored(B)?.value;
    },
    withRule: undefined,
    withoutRule: "old",
  },
};
