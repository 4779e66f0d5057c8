// The leader dies during a rebalance, while each process has a tenth of a core. The new leader
// has to send heartbeats between its work, or a standby replaces it and begins the same work again.
// Whether that happens depends on the machine, so the test only prints the elections and the
// longest pause of writes. `SHARE=1` measures them without a limit.
// coordinator/core/leader.slow.test.ts asserts the CPU time of the longest iteration.
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, expect } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { longTest } from "../../support/long.ts";
import { IMPATIENT, PATIENT } from "../../support/patient.ts";
import { closeEverything, fill } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { limitCpu } from "../../support/processes/cpu-limit.ts";

const SHARE = Number(process.env["SHARE"] ?? 0.1);

afterEach(() => closeEverything());

longTest("a starved cluster serves writes, and finishes its rebalance", { timeout: 600_000 }, async () => {
  const cluster = await ClusterProcess.start({ coordinators: 2, ...IMPATIENT });
  await fill(cluster, 30_000);
  await using kv = await connect(cluster.addresses, PATIENT);
  await kv.atomic().put("a", "1").put("b", "1").commit(); // from now on, new leaders read the journals
  await cluster.startNode("D");
  const { epoch } = await cluster.call({ op: "status" });
  const leader = await cluster.leader();
  const coordinators = cluster.coordinatorNames.map((name) => cluster.coordinatorOf(name));
  const limits = [...coordinators, ...cluster.nodeIds.map((id) => cluster.node(id))].map((one) => limitCpu(one, SHARE));
  try {
    await new Promise<void>((resolve) => {
      const adding = { op: "addnode", node: "D" as NodeId, address: cluster.addressOf("D") } as const;
      cluster.call(adding, ({ slotsMoved }) => slotsMoved > 0 && resolve()).catch(() => {}); // its leader dies
    });
    await cluster.killCoordinator(leader);
    let pauseMs = 0;
    let restarted: Promise<void> | undefined;
    for (let count = 0; count < 300; count++) {
      const startedAt = performance.now();
      await kv.put(`key ${count}`, "x");
      pauseMs = Math.max(pauseMs, performance.now() - startedAt);
      await sleep(50);
      restarted ??= cluster.startCoordinator(leader); // as a standby that could replace the new leader
    }
    await restarted;
    await cluster.operationsEnded();
    const status = await cluster.call({ op: "status" });
    console.log(`with ${SHARE} of a core: ${status.epoch - epoch} elections, and a pause of ${Math.round(pauseMs)} ms`);
    expect(status.nodes.map(({ slots }) => slots)).toEqual([3072, 3072, 3072, 3072]);
  } finally {
    for (const limit of limits) limit[Symbol.dispose]();
  }
});
