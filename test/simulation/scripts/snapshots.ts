// Scripted scenarios for an only copy that goes back to a disk snapshot, or does not (W7, W12).
import { equal, ZERO } from "../../../shared/model/record.ts";
import { resumeFields, withHistory } from "../../../shared/protocol/cursor.ts";
import type { Message } from "../world/network.ts";
import { Process } from "../world/process.ts";
import { A, FIRST, KEY, type ScriptedCluster, type Scripts, SECOND, writes } from "./script.ts";

/** The lines of a new watch, as they arrive. */
function watch({ world }: ScriptedCluster, fields: object = {}): Message[] {
  const lines: Message[] = [];
  const watcher = new Process("watcher", world.timers);
  watcher.start();
  world.network.connect(watcher, world.leader?.process.name ?? FIRST, {
    up: (connection) => connection.send(watcher, { id: 1, op: "watch", ...fields }),
    line: (_connection, line) => void lines.push(line),
    down: () => undefined,
  });
  world.runUntil(() => lines.some(({ cursor }) => cursor !== undefined));
  return lines;
}

function lastCursor(lines: readonly Message[]): string {
  const line = lines.findLast(({ cursor }) => cursor !== undefined) ?? {};
  return withHistory(String(line["cursor"]), line);
}

function resume(cluster: ScriptedCluster, cursor: string, fields: object = {}): "reset" | "resumed" {
  const lines = watch(cluster, { ...resumeFields(cursor), ...fields });
  return lines.some(({ reset }) => reset === true) ? "reset" : "resumed";
}

function restart(cluster: ScriptedCluster, disk = cluster.node(A).disk): void {
  const { world } = cluster;
  world.crashCoordinator();
  world.crashNode(A);
  cluster.node(A).disk = disk;
  world.startNode(A);
  world.startCoordinator();
  world.runFor(5_000);
}

export const SNAPSHOT_SCRIPTS: Scripts = {
  W12: {
    members: 1,
    run(cluster) {
      cluster.put("kept");
      const before = lastCursor(watch(cluster));
      const snapshot = cluster.node(A).disk.copy();
      cluster.put("lost");
      const after = lastCursor(watch(cluster));
      restart(cluster, snapshot);
      return [resume(cluster, before), resume(cluster, after)];
    },
    withRule: ["resumed", "reset"],
    withoutRule: ["resumed", "resumed"],
  },

  // The elections after a rollback push its evidence out of the cluster state.
  "W7-forgotten": {
    members: 1,
    alone: true,
    run(cluster) {
      const { world } = cluster;
      const follower = { follower: "nightly" };
      const snapshot = cluster.node(A).disk.copy();
      cluster.put("lost");
      const lost = lastCursor(watch(cluster));
      restart(cluster, snapshot);
      cluster.put("kept");
      restart(cluster);
      const oldestKnown = lastCursor(watch(cluster));
      for (let opens = 1; opens < 100; opens++) {
        world.crashCoordinator();
        world.startCoordinator();
        world.runUntil(() => world.leader !== undefined);
      }
      return {
        follower: resume(cluster, lost, follower),
        recentFollower: resume(cluster, oldestKnown, follower),
        watch: resume(cluster, lost),
      };
    },
    withRule: { follower: "reset", recentFollower: "resumed", watch: "resumed" },
    withoutRule: { follower: "resumed", recentFollower: "resumed", watch: "resumed" },
  },

  // The cursor's version is above the last write, and then below the last commit.
  "W12-newest": {
    members: 1,
    run(cluster) {
      const { version } = cluster.put("kept");
      cluster.must({ op: "atomic", checks: [{ key: KEY, version }], changes: [] });
      const afterRead = lastCursor(watch(cluster));
      restart(cluster);
      const first = resume(cluster, afterRead);

      cluster.put("kept, too");
      const snapshot = cluster.node(A).disk.copy();
      const lines = watch(cluster);
      const deliver = cluster.drop(writes({ key: KEY }));
      cluster.must({ op: "atomic", changes: [KEY, "other"].map((key) => ({ op: "put", key, value: "lost" })) });
      cluster.world.runFor(200);
      deliver();
      restart(cluster, snapshot);
      return [first, resume(cluster, lastCursor(lines))];
    },
    withRule: ["resumed", "reset"],
    withoutRule: ["reset", "resumed"],
  },

  // The newest write is a tombstone, which is purged before the restart.
  "W12-purged": {
    members: 1,
    collectAfterMs: 1_000,
    run(cluster) {
      cluster.put("deleted");
      cluster.must({ op: "delete", key: KEY });
      cluster.world.runUntil(() => cluster.stored(A) === undefined);
      const cursor = lastCursor(watch(cluster));
      restart(cluster);
      return resume(cluster, cursor);
    },
    withRule: "resumed",
    withoutRule: "reset",
  },

  // A write of the old leader arrives after the node has promised the next epoch.
  "W12-fence": {
    members: 1,
    run(cluster) {
      const { world } = cluster;
      cluster.startStandby();
      cluster.put("early");
      cluster.drop(({ from, message }) => from === FIRST && message["op"] === "heartbeat");
      const deliver = cluster.hold(writes({ value: "late" }));
      cluster.send({ op: "put", key: KEY, value: "late" });
      const accept = cluster.hold(({ from, message }) => from === SECOND && message["op"] === "accept");
      cluster.runUntilSent(({ from, message }) => from === SECOND && message["op"] === "accept");
      deliver();
      world.runFor(50);
      accept();
      world.runFor(5_000);
      const [, , inherited = ZERO] = world.leader?.core?.state?.timelines?.at(-1) ?? [];
      return equal(inherited, cluster.stored(A)?.version ?? ZERO) ? "recorded" : "not recorded";
    },
    withRule: "recorded",
    withoutRule: "not recorded",
  },
};
