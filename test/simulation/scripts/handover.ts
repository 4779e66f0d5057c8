// Scripted scenarios for a planned change of leader (V7).
import { COORDINATORS } from "../scenarios/leader-faults.ts";
import { FIRST, resultOf, type Scripts, SECOND } from "./script.ts";

const THIRD = COORDINATORS[2];

export const HANDOVER_SCRIPTS: Scripts = {
  V7: {
    run(cluster) {
      const { world } = cluster;
      cluster.startStandby();
      world.crashCoordinator(SECOND);
      Object.assign(world.coordinators.get(SECOND) ?? {}, { advertise: "127.0.0.1:7999" });
      cluster.startStandby();
      world.runFor(500);
      cluster.ask({ op: "stepdown" });
      return world.leader?.process.name;
    },
    withRule: FIRST,
    withoutRule: SECOND,
  },
  "V7-stalled": {
    run(cluster) {
      const { world } = cluster;
      cluster.startStandby();
      world.runFor(1_000);
      cluster.runUntilSent(({ message }) => message["op"] === "follow");
      world.coordinators.get(SECOND)?.process.pause();
      world.runFor(10);
      return resultOf(cluster.ask({ op: "stepdown" }));
    },
    withRule: "NO_STANDBY",
    withoutRule: "TIMEOUT",
  },
  "V7-once": {
    run(cluster) {
      const { world } = cluster;
      world.startCoordinator(SECOND);
      world.startCoordinator(THIRD);
      world.runFor(1_000);
      const asked = new Set<string>();
      world.network.intercept = ({ to, message }) => {
        if (message["takeover"] !== true) return undefined;
        asked.add(to);
        return 50;
      };
      const answers = [cluster.send({ op: "stepdown" }), cluster.send({ op: "stepdown" })];
      for (const answer of answers) answer();
      return asked.size;
    },
    withRule: 1,
    withoutRule: 2,
  },
};
