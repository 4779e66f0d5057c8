// Scripted scenarios for listings that meet a write which only one replica has (C12, C16, W3).
import type { ScannedEntry } from "../../../shared/protocol/client-messages.ts";
import { Watchers } from "../workloads/watchers.ts";
import { A, B, C, FIRST, type ScriptedCluster, type Scripts, step, writes } from "./script.ts";

const KEY = "user~1";

/**
 * A and B have the key, and its delete, or another write, reaches only A.
 * The next leader lists A and C. Then A dies.
 * @returns the result of `list`, and the value afterwards
 */
function listOrphan<Listed>(
  cluster: ScriptedCluster,
  list: () => Listed,
  write: object = { op: "delete" },
): [Listed, unknown] {
  const { world } = cluster;
  world.crashNode(C);
  cluster.must({ op: "put", key: KEY, value: "kept" });
  cluster.drop(writes({ from: FIRST, to: [B] }));
  cluster.send({ ...write, key: KEY });
  world.runFor(50);
  world.crashNode(B);
  world.startNode(C);
  cluster.drop(step("digest")); // anti-entropy has not come to this slot yet
  cluster.failOver();
  const listed = list();
  world.crashNode(A);
  world.startNode(B);
  world.runFor(3_000);
  return [listed, cluster.get(KEY)];
}

export const SCAN_SCRIPTS: Scripts = {
  "C12-unsorted": {
    run: (cluster) => listOrphan(cluster, () => cluster.must({ op: "scan", prefix: "user" })["keys"]),
    withRule: [[], "NOT_FOUND"],
    withoutRule: [[], "kept"],
  },

  "C12-hints": {
    run: (cluster) => listOrphan(cluster, () => cluster.must({ op: "scan", prefix: "user~" })["keys"]),
    withRule: [[], "NOT_FOUND"],
    withoutRule: [[], "kept"],
  },

  // The value needs 0.8 s from a node to the leader.
  "C12-large": {
    bytesPerMs: 1_000,
    run(cluster) {
      const value = "x".repeat(800_000);
      cluster.put(value, { key: KEY, timeoutMs: 10_000 });
      const { code, entries } = cluster.ask({ op: "scan", prefix: "user~", values: true, timeoutMs: 10_000 });
      return code ?? (entries as ScannedEntry[]).map((entry) => entry.value === value);
    },
    withRule: [true],
    withoutRule: "NO_QUORUM",
  },

  "C16-hints": {
    run: (cluster) =>
      listOrphan(cluster, () => {
        cluster.world.runFor(1_000);
        return cluster.must({ op: "scan", count: true, prefix: "user~" })["count"];
      }),
    withRule: [0, "NOT_FOUND"],
    withoutRule: [0, "kept"],
  },

  "W3-listed": {
    run(cluster) {
      const backUp = (): unknown => {
        let value: unknown;
        const watchers = new Watchers(cluster.world, [], (_name, state) => (value ??= state[0]?.value));
        watchers.backUpAfter(0);
        watchers.start();
        cluster.world.runUntil(() => value !== undefined);
        return value;
      };
      return listOrphan(cluster, backUp, { op: "put", value: "new" });
    },
    withRule: ["new", "new"],
    withoutRule: ["new", "kept"],
  },

  // A full backup is such a catch-up.
  "W3-tombstone": {
    run: (cluster) =>
      listOrphan(cluster, () => {
        let keys: number | undefined;
        new Watchers(cluster.world, ["user"], (_name, state) => {
          keys ??= state.filter(({ value }) => value !== null).length;
        }).start();
        cluster.world.runUntil(() => keys !== undefined);
        return keys;
      }),
    withRule: [0, "NOT_FOUND"],
    withoutRule: [0, "kept"],
  },
};
