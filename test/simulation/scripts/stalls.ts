// Scripted scenarios for a leader that stalls while it judges its nodes (V10).
import type { NodeId } from "../../../shared/model/record.ts";
import { C, FIRST, resultOf, type ScriptedCluster, type Scripts } from "./script.ts";

const ELSEWHERE = "127.0.0.1:5009";
/** Long enough for the leader to notice, at any point between two of its checks. */
const STALL_MS = 900;

function stall({ world }: ScriptedCluster, durationMs: number): void {
  const leader = world.coordinators.get(FIRST)?.process;
  leader?.pause();
  world.runFor(durationMs);
  leader?.resume();
}

function stateOfC({ world }: ScriptedCluster): unknown {
  return world.coordinator?.stateOf("C" as NodeId);
}

/** @returns the state of C after the steps, or "dishonest" if checkers/honesty.ts has objected */
function stateAfter(cluster: ScriptedCluster, steps: () => void): unknown {
  try {
    steps();
    return stateOfC(cluster);
  } catch (error) {
    if (String(error).includes("V10: ")) return "dishonest";
    throw error;
  }
}

/** Starts a node on this disk at another address. @returns a function that waits for its join */
function joinElsewhere(cluster: ScriptedCluster, disk = cluster.node(C).disk): ReturnType<ScriptedCluster["send"]> {
  const { world } = cluster;
  world.addNode(ELSEWHERE);
  world.crashNode(ELSEWHERE);
  cluster.node(ELSEWHERE).disk = disk;
  world.startNode(ELSEWHERE);
  return cluster.send({ op: "join", node: "C", address: ELSEWHERE });
}

export const STALL_SCRIPTS: Scripts = {
  V10: {
    run: (cluster) =>
      stateAfter(cluster, () => {
        cluster.world.crashNode(C);
        cluster.world.runFor(4_000);
        stall(cluster, STALL_MS);
      }),
    withRule: "down",
    withoutRule: "dishonest",
  },
  "V10-reset": {
    run: (cluster) =>
      stateAfter(cluster, () => {
        cluster.world.crashNode(C);
        for (let round = 0; round < 10; round++) {
          stall(cluster, STALL_MS);
          cluster.world.runFor(1_000);
        }
      }),
    withRule: "down",
    withoutRule: "dishonest",
  },
  "V10-stall": {
    run: (cluster) => stateAfter(cluster, () => stall(cluster, 8_000)),
    withRule: "up",
    withoutRule: "down",
  },
  "V10-moved": {
    run(cluster) {
      cluster.node(C).process.pause(); // like a machine without power, it closes no connection
      const answer = joinElsewhere(cluster);
      cluster.world.runFor(100);
      stall(cluster, STALL_MS);
      return resultOf(answer());
    },
    electionTimeoutMs: 3_000,
    withRule: "ok",
    withoutRule: "NODE_EXISTS",
  },
  "V10-copy": {
    run(cluster) {
      const { world } = cluster;
      world.crashNode(C);
      world.runFor(4_000);
      const answer = joinElsewhere(cluster, cluster.node(C).disk.copy());
      world.runFor(100);
      world.timers.after(1_000, () => world.startNode(C));
      stall(cluster, 5_000);
      return resultOf(answer());
    },
    withRule: "NODE_EXISTS",
    withoutRule: "ok",
  },
};
