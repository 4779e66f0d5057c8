// M3: a cutover gives up after its first group of values, which stay in doubt.
import { expect, onTestFinished, test } from "vitest";
import { simulateThresholds } from "../../../simulation/mutants/switches.ts";
import { B, KEY, ScriptedCluster, writes } from "../../../simulation/scripts/script.ts";
import { SEED } from "../../../support/seed.ts";

const VALUE = "v".repeat(1_000);

test("the values of an aborted cutover begin no new epoch, and the move ends after the repair", () => {
  simulateThresholds({
    "shared/limits.ts IN_DOUBT_MAX": 4,
    "coordinator/core/replicas/value-groups.ts GROUP_BYTES": 10 * VALUE.length,
  });
  onTestFinished(() => simulateThresholds());
  const cluster = new ScriptedCluster(SEED, new Set(), { slots: 1 });
  const { world } = cluster;
  const reachB = cluster.drop(writes({ to: [B] }));
  for (let index = 0; index < 300; index++) cluster.put(VALUE, { key: `key ${index}` });
  cluster.delay(50, writes());
  cluster.send({ op: "removenode", node: "B" });
  world.runUntil(() => JSON.stringify(cluster.must({ op: "ops" })).includes("far behind"));
  expect(cluster.ask({ op: "put", key: KEY, value: "1" })).toMatchObject({ status: "ok" });
  reachB();
  world.runUntil(() => world.leader?.core?.state?.members.length === 2);
  expect(world.epochs.size).toBe(1);
});
