// Scripted scenarios for a planned change of leader (V7).
import { COORDINATORS } from "../scenarios/leader-faults.ts";
import { resultOf, type Scripts, SECOND } from "./script.ts";

const THIRD = COORDINATORS[2];

export const HAND_OVER_SCRIPTS: Scripts = {
  V7: {
    run(cluster) {
      const { world } = cluster;
      cluster.startStandby();
      world.crashCoordinator(SECOND);
      Object.assign(world.coordinators.get(SECOND) ?? {}, { advertise: "127.0.0.1:7999" });
      cluster.startStandby();
      world.runFor(500);
      return resultOf(cluster.ask({ op: "stepdown" }));
    },
    withRule: "NO_STANDBY",
    withoutRule: "ok",
  },
  "V7-once": {
    run(cluster) {
      const { world } = cluster;
      world.startCoordinator(SECOND);
      world.startCoordinator(THIRD);
      world.runFor(1_000);
      cluster.delay(50, ({ message }) => message["takeover"] === true);
      const answers = [cluster.send({ op: "stepdown" }), cluster.send({ op: "stepdown" })];
      return new Set(answers.map((answer) => answer()["leader"])).size;
    },
    withRule: 1,
    withoutRule: 2,
  },
};
