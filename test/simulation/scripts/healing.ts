// Scripted scenarios for the healing of damaged nodes (N13), and the repair of damaged keys (N14).
import { damage, restartWithDamagedLog } from "../scenarios/damage.ts";
import {
  A,
  B,
  C,
  FIRST,
  KEY,
  resultOf,
  type Script,
  type ScriptedCluster,
  type Scripts,
  sentBy,
  step,
  writes,
} from "./script.ts";

/** Damages a slot other than that of `KEY`, and lets the node find that. */
function damageOtherSlot(cluster: ScriptedCluster, address: string): void {
  const slot = (cluster.slotOf(KEY) + 1) % 16;
  const { disk } = cluster.node(address);
  damage(disk, slot, [], true);
  disk.damage.findAll();
}

/** The node finds the damage, and has no room to heal by a copy. */
export function damageValue(cluster: ScriptedCluster, address: string, key = KEY): void {
  const { disk } = cluster.node(address);
  damage(disk, cluster.slotOf(key), [key], false);
  disk.damage.hasRoom = false;
  disk.damage.findAll();
}

function repairedValue(cluster: ScriptedCluster): unknown {
  cluster.world.runFor(10_000);
  return cluster.node(A).disk.damage.slots.length > 0 ? "damaged" : cluster.stored(A)?.value;
}

/** @returns "N13" if a node gives up its disk although other nodes may need it */
function violationIn({ world }: ScriptedCluster, durationMs: number): string {
  try {
    world.runFor(durationMs);
    return "none";
  } catch (error) {
    if (String(error).includes("N13:")) return "N13";
    throw error;
  }
}

/** C has missed the latest write, and B's copy of it is damaged. So A has the last intact one. */
function damageLastCopy(cluster: ScriptedCluster, isKnown: boolean, inLog = false): unknown {
  cluster.put("old");
  cluster.drop(writes({ to: [C], value: "new" }));
  cluster.put("new");
  // Anti-entropy would find the damage when it lists B's keys.
  cluster.drop((passing) => passing.to === B && step("list")(passing));
  const { disk } = cluster.node(B);
  damage(disk, cluster.slotOf(KEY), [KEY], true);
  if (isKnown) disk.damage.findAll();
  if (inLog) restartWithDamagedLog(cluster.world, A);
  else damageOtherSlot(cluster, A);
  const violation = violationIn(cluster, 15_000);
  return violation === "none" && !inLog ? cluster.get() : violation;
}

/** A leader dies after a commit, and these nodes cannot read the old value of one of its keys. */
function damagedInRecovery(members: number, damaged: readonly string[]): Script {
  return {
    members,
    run(cluster) {
      cluster.put("old");
      cluster.drop(writes({ from: FIRST, key: KEY }));
      cluster.must({ op: "atomic", changes: [KEY, "pear"].map((key) => ({ op: "put", key, value: "new" })) });
      for (const address of damaged) damageValue(cluster, address);
      cluster.failOver();
      cluster.world.runFor(3_000);
      if (cluster.get("pear") !== "new") return "locked";
      return [cluster.get(), resultOf(cluster.ask({ op: "put", key: KEY, value: "repaired" })), cluster.get()];
    },
    withRule: ["DAMAGED", "ok", "repaired"],
    withoutRule: "locked",
  };
}

export const HEALING_SCRIPTS: Scripts = {
  "T7-damaged": damagedInRecovery(1, [A]),
  "T7-unrepairable": damagedInRecovery(3, [A, B]),

  N13: { run: (cluster) => damageLastCopy(cluster, true), withRule: "new", withoutRule: "N13" },

  "N13-scrub": { run: (cluster) => damageLastCopy(cluster, false), withRule: "new", withoutRule: "N13" },

  "N13-log": { run: (cluster) => damageLastCopy(cluster, false, true), withRule: "none", withoutRule: "N13" },

  // The order is stuck on a connection that the leader has given up.
  "N13-late": {
    run(cluster) {
      const { world } = cluster;
      damageOtherSlot(cluster, A);
      const release = cluster.hold(step("heal"));
      cluster.runUntilSent(step("heal"));
      cluster.node(A).disk.damage.clear(); // or no slot would be left to it alone (M6)
      cluster.must({ op: "setreplica", rf: 1 });
      world.runFor(1_000);
      damageOtherSlot(cluster, A);
      cluster.node(A).disk.damage.hasRoom = true;
      try {
        release();
      } catch (error) {
        if (String(error).includes("N13:")) return "N13";
        throw error;
      }
      return violationIn(cluster, 100);
    },
    withRule: "none",
    withoutRule: "N13",
  },

  // C has never seen the key, and answers before B.
  N14: {
    run(cluster) {
      cluster.drop(writes({ to: [C], value: "new" }));
      cluster.put("new");
      cluster.drop(step("list"));
      cluster.delay(20, sentBy(B));
      damageValue(cluster, A);
      return repairedValue(cluster);
    },
    withRule: "new",
    withoutRule: null,
  },

  // A put arrives while the answers to the repair's read are on their way.
  "N14-lock": {
    run(cluster) {
      cluster.put("old");
      cluster.delay(50, sentBy(B, C));
      damageValue(cluster, A);
      cluster.runUntilSent(({ from, message }) => from === B && JSON.stringify(message).includes('"old"'));
      cluster.world.runFor(10);
      cluster.put("new");
      return repairedValue(cluster);
    },
    withRule: "new",
    withoutRule: "old",
  },

  // The next leader locks the key for an open transaction, and one intact replica is no quorum.
  "N14-recovery": {
    members: 2,
    run(cluster) {
      cluster.put("old");
      cluster.drop(writes({ from: FIRST, key: KEY }));
      const changes = [KEY, "pear"].map((key) => ({ op: "put", key, value: "new" }));
      cluster.must({ op: "atomic", checks: [], changes });
      damageValue(cluster, A);
      cluster.failOver();
      return repairedValue(cluster);
    },
    withRule: "new",
    withoutRule: "damaged",
  },

  "N14-reserve": {
    run(cluster) {
      cluster.put("old");
      cluster.node(A).disk.admission = "nothing";
      damageValue(cluster, A);
      return repairedValue(cluster);
    },
    withRule: "old",
    withoutRule: "damaged",
  },
};
