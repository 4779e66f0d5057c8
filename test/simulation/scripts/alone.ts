// Scripted scenarios for the leader of an embedded store (C18).
import { A, FIRST, KEY, resultOf, type Scripts } from "./script.ts";

const EMBEDDED = { alone: true, members: 1 };
const ITERATIONS = 30;
const ITERATION_MS = 1_200;

export const ALONE_SCRIPTS: Scripts = {
  // A write waits for a thread, and the node refuses heartbeats meanwhile.
  C18: {
    ...EMBEDDED,
    run(cluster) {
      cluster.node(A).stallDisk(15_000);
      cluster.send({ op: "put", key: "first", value: "1", timeoutMs: 30_000 });
      cluster.world.runFor(10_000);
      return resultOf(cluster.ask({ op: "put", key: KEY, value: "2", timeoutMs: 30_000 }));
    },
    withRule: "ok",
    withoutRule: "NO_LEADER",
  },

  // The store is opened again, and each vote takes longer than its timeout.
  "C18-iterations": {
    ...EMBEDDED,
    run({ world }) {
      world.crashCoordinator(FIRST);
      world.runFor(2_000);
      world.startCoordinator(FIRST);
      world.blockIterations(ITERATIONS, ITERATION_MS);
      world.runFor((ITERATIONS - 1) * ITERATION_MS);
      return world.coordinator?.role;
    },
    withRule: "leader",
    withoutRule: "waiting",
  },
};
