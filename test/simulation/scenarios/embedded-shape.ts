// The shape of a store of `open` (C18): the workload of another shape on one node, in an
// application that blocks the event loop and is killed. Some stores grow into a cluster.
import { between, chance, pick, type Random } from "../world/random.ts";
import { type Fault, quiet, type Scenario } from "./scenario.ts";

const FAULTS: readonly Fault[] = [
  "long iterations",
  "restart machine",
  "power cut",
  "stall disk",
  "disk full",
  "fill disks",
  "break connections", // of the processes that share the store. It also leaves writes in doubt
];

export function embedded(random: Random, workload: Scenario): Scenario {
  const { clients, transactors, applications, scanned, counted, churn, collectAfterMs } = workload;
  const changes = chance(random, 0.2) ? between(random, 2, 4) : 0;
  return {
    ...quiet(random, 1),
    alone: true,
    nodes: 1,
    spareNodes: Math.min(changes, 2),
    changes,
    changeKinds: ["addnode"],
    zones: false,
    clients: { ...clients, pauseMsMax: pick(random, [5, 50, 500]), retryMsMax: 1_000 },
    transactors,
    ...(applications && { applications }),
    ...(scanned !== undefined && { scanned }),
    ...(counted !== undefined && { counted }),
    churn: churn === true,
    collectAfterMs,
    faults: [pick(random, FAULTS) as Fault, ...FAULTS.filter(() => chance(random, 0.5))],
    faultEveryMs: pick(random, [200, 500, 2_000]),
    syncMsMax: pick(random, [1, 3, 30]),
    directReadEveryMs: 100,
  };
}
