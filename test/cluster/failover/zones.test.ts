// Whole zones are killed with SIGKILL under load: their storage nodes, and the coordinator there.
import { afterEach, expect, test } from "vitest";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { closeEverything, expectKept, loadOn } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { LONG } from "../../support/long.ts";

/** Acknowledged operations between two events. */
const STRETCH = 300;
const ZONES = ["eu-1a", "eu-1b", "eu-1c"];
/** In either case, the first zone has two nodes and the leader. */
const NODES = LONG ? 6 : 4;
const KILLED = LONG ? ZONES : ZONES.slice(0, 1);
const COORDINATORS: Readonly<Record<string, string>> = { "eu-1a": "first", "eu-1b": "second" };

afterEach(() => closeEverything());

test("M8: nodes in three zones serve everything while a zone is killed and restarted", async () => {
  const cluster = await ClusterProcess.start({ nodes: NODES, coordinators: 2, zones: ZONES });
  await until("copies in different zones", async () => {
    const { zones = [], operations } = await cluster.call({ op: "status" });
    const isSpread = zones.length === ZONES.length && zones.every(({ slotsStopped }) => slotsStopped === 0);
    return isSpread && operations.every(({ phase }) => phase === "done") ? true : undefined;
  });
  const load = await loadOn(cluster, PATIENT);
  const gaps: string[] = [];
  for (const zone of KILLED) {
    await load.progress(STRETCH);
    load.gapMs();
    const ids = cluster.nodeIds.filter((id) => cluster.zoneOf(id) === zone);
    const coordinator = COORDINATORS[zone];
    await Promise.all([
      ...ids.map((id) => cluster.kill(id)),
      ...(coordinator === undefined ? [] : [cluster.killCoordinator(coordinator)]),
    ]);
    await load.progress(STRETCH);
    gaps.push(`${zone}: ${load.gapMs()} ms`);
    await Promise.all([
      ...ids.map((id) => cluster.startNode(id)),
      ...(coordinator === undefined ? [] : [cluster.startCoordinator(coordinator)]),
    ]);
    await cluster.healthy();
    await cluster.standbys(1);
  }
  process.stdout.write(`longest time without an acknowledgement after the loss of ${gaps.join(", ")}\n`);
  // The leader's death leaves some outcomes unknown, but nothing may be refused.
  const { failed, errors } = await load.stop();
  expect(failed, JSON.stringify([...errors])).toBe(0);
  await expectKept(load);
});
