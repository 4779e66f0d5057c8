// Scripted scenarios for the filters with which nodes skip slots in a search for a prefix (N15).
import { REVISION } from "../../../shared/protocol/version.ts";
import { cursorCluster } from "../../../shared/protocol/cursor.ts";
import { constantId } from "../mutants/thresholds.ts";
import { damage } from "../scenarios/damage.ts";
import { type Message, RpcConnection } from "../world/world.ts";
import { Process } from "../world/process.ts";
import { A, FIRST, opsIn, type ScriptedCluster, type Scripts } from "./script.ts";

const NEW = "new:1";
const TWO_SEARCHES = { [constantId("shared/limits.ts", "SEARCHED_SLOTS_MAX")]: 2 };

/** @returns the keys, or the error code */
function scan(cluster: ScriptedCluster, prefix: string): unknown {
  const { keys, code } = cluster.ask({ op: "scan", prefix });
  return keys ?? code;
}

/** Puts a key that precedes `NEW` into each slot. */
function fill(cluster: ScriptedCluster): void {
  for (let slot = 0; slot < 16; slot++) cluster.must({ op: "put", key: cluster.keyIn(slot), value: "old" });
  cluster.world.runFor(10);
}

function buildFilters(cluster: ScriptedCluster): void {
  scan(cluster, "absent:");
}

/** @returns the keys that a watch of `new:` from this version sends within a second */
function changedSince({ world }: ScriptedCluster, version: unknown): string[] {
  const since = `${String(version)}-${cursorCluster(world.leader!.core!.state!.cluster)}`;
  const keys = new Set<string>();
  world.network.onSend = ({ from, message }) => {
    if (from === FIRST && JSON.stringify(message).includes(NEW)) keys.add(NEW);
  };
  const process = new Process("watcher", world.timers);
  process.start();
  new RpcConnection(world.network, process, FIRST).ask({ op: "watch", prefix: "new:", since }, () => undefined);
  world.runFor(1_000);
  return [...keys];
}

/** A says that it is of the previous release. @returns its first operation of a scan */
function firstListOfOlderNode(cluster: ScriptedCluster): Message {
  const lists: Message[] = [];
  cluster.drop(({ from, message }) => {
    if (from === A && "revision" in message) Object.assign(message, { revision: REVISION - 1 });
    lists.push(...opsIn(message).filter(({ prefix }) => prefix === "new:"));
    return false;
  });
  cluster.failOver();
  scan(cluster, "new:");
  return lists[0]!;
}

export const PREFIX_FILTER_SCRIPTS: Scripts = {
  N15: {
    run(cluster) {
      fill(cluster);
      buildFilters(cluster);
      cluster.put("new", { key: NEW });
      return scan(cluster, "new:");
    },
    withRule: [NEW],
    withoutRule: [],
  },

  "N15-pages": {
    thresholds: { [constantId("storage-node/engine/prefix-filters.ts", "PAGE_KEYS")]: 1 },
    run(cluster) {
      fill(cluster);
      cluster.put("new", { key: NEW });
      buildFilters(cluster);
      return scan(cluster, "new:");
    },
    withRule: [NEW],
    withoutRule: [],
  },

  "N15-tombstones": {
    run(cluster) {
      const { version } = cluster.put("new", { key: NEW });
      cluster.must({ op: "delete", key: NEW });
      cluster.world.runFor(10);
      buildFilters(cluster);
      return changedSince(cluster, version);
    },
    withRule: [NEW],
    withoutRule: [],
  },

  "N15-damage": {
    members: 1,
    run(cluster) {
      fill(cluster);
      buildFilters(cluster);
      const { disk } = cluster.node(A);
      damage(disk, 0, [], true);
      disk.damage.findAll();
      return scan(cluster, "new:");
    },
    withRule: "DAMAGED",
    withoutRule: [],
  },

  "N15-cursor": {
    thresholds: TWO_SEARCHES,
    run(cluster) {
      fill(cluster);
      return (scan(cluster, "key") as string[]).length;
    },
    withRule: 16,
    withoutRule: 2,
  },

  "N15-older": {
    members: 1,
    thresholds: TWO_SEARCHES,
    run: (cluster) => (firstListOfOlderNode(cluster)["slots"] as number[]).length,
    withRule: 2,
    withoutRule: 16,
  },

  "N15-runs": {
    members: 1,
    run: (cluster) => "runs" in firstListOfOlderNode(cluster),
    withRule: false,
    withoutRule: true,
  },
};
