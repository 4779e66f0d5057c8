// Scripted scenarios for purges that span several leaders (N9), and for retries that meet them (C8).
import { retryOf } from "./leader.ts";
import { A, B, C, FIRST, KEY, resultOf, type ScriptedCluster, type Scripts, step } from "./script.ts";

const GRACE_MS = 10_000;
const HOUR_MS = 3_600_000;

function restartLeader({ world }: ScriptedCluster, whileDown: () => void): void {
  world.crashCoordinator(FIRST);
  whileDown();
  world.startCoordinator(FIRST);
  world.runUntil(() => world.leader !== undefined);
}

export const PURGE_SCRIPTS: Scripts = {
  // An embedded store is opened again and again, each time for less than the grace period.
  "N9-samples": {
    alone: true,
    members: 1,
    collectAfterMs: GRACE_MS,
    run(cluster) {
      cluster.must({ op: "delete", key: KEY });
      for (let run = 0; run < 3; run++) {
        restartLeader(cluster, () => cluster.world.runFor(2 * GRACE_MS));
        cluster.world.runFor(GRACE_MS / 3);
      }
      return cluster.stored(A) ? "kept" : "purged";
    },
    withRule: "purged",
    withoutRule: "kept",
  },

  // Only A gets a purge. The next leader has to purge B and C, and not copy their tombstones to A.
  "N9-missed": {
    collectAfterMs: GRACE_MS,
    run(cluster) {
      cluster.must({ op: "delete", key: KEY });
      const end = cluster.drop((passing) => passing.to !== A && step("purge")(passing));
      cluster.world.runUntil(() => cluster.stored(A) !== undefined);
      cluster.world.runUntil(() => cluster.stored(A) === undefined);
      cluster.failOver();
      end();
      cluster.world.runFor(3 * GRACE_MS);
      return [A, B, C].filter((node) => cluster.stored(node) !== undefined).length === 0 ? "purged" : "kept";
    },
    withRule: "purged",
    withoutRule: "kept",
  },

  // The answer to an increment is lost, and the counter is deleted. While all is down, the clocks
  // jump. So the next leader purges the tombstone before the retry arrives.
  "C8-purged": {
    collectAfterMs: GRACE_MS,
    run(cluster) {
      const { world } = cluster;
      const increment = { op: "increment", key: KEY, operation: "client:1" };
      const retry = retryOf(cluster, increment);
      cluster.must(increment);
      cluster.must({ op: "delete", key: KEY });
      world.runFor(GRACE_MS * 0.6); // until the next sample
      restartLeader(cluster, () => {
        for (const node of [A, B, C]) world.crashNode(node);
        for (const { process } of [...world.nodes.values(), ...world.coordinators.values()])
          process.disturbClock(HOUR_MS, 1);
        for (const node of [A, B, C]) world.startNode(node);
      });
      world.runUntil(() => [A, B, C].every((node) => cluster.stored(node) === undefined), GRACE_MS * 0.8);
      return resultOf(cluster.ask(retry));
    },
    withRule: "TIMEOUT",
    withoutRule: "1",
  },
};
