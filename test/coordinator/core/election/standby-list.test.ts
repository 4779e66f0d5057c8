// Clients are only sent to a standby that has answered at its address: not while that is unknown.
import { expect, test } from "vitest";
import { A, FIRST, ScriptedCluster, SECOND } from "../../../simulation/scripts/script.ts";

test("a standby is neither listed nor asked to take over while its address leads to another process", () => {
  const cluster = new ScriptedCluster(1, new Set(), { slots: 1 });
  const { world } = cluster;
  const listed = (): unknown => cluster.must({ op: "status" })["standbys"];
  const correct = world.network.misroute(SECOND, A);
  cluster.startStandby();
  for (let step = 0; step < 10; step++) {
    world.runFor(400);
    expect(listed()).toEqual([]);
  }
  expect(cluster.must({ op: "status" })["standbyProblem"]).toContain(`cannot reach the standby at ${SECOND}`);
  expect(cluster.ask({ op: "stepdown" })["status"]).toBe("error");
  expect(world.leader?.process.name).toBe(FIRST);

  correct();
  world.runFor(5_000);
  expect(listed()).toEqual([SECOND]);
  world.crashCoordinator(SECOND);
  world.runFor(100);
  expect(listed()).toEqual([]);
});
