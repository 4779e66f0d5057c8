// The shape in which disks are damaged. The others are in shapes.ts.
import { between, chance, pick, type Random } from "../world/random.ts";
import { type Fault, quiet, type Scenario, withCollection, withUpdates } from "./scenario.ts";

/** Disks damage values and pages while replicas miss writes, and the others mend that (N13, N14). */
export function rotting(random: Random): Scenario {
  const plain = plainRotting(random);
  const scenario = chance(random, 0.4) ? withUpdates(random, plain) : plain;
  if (chance(random, 0.8)) return scenario;
  const { clients, collectAfterMs } = withCollection(random, scenario);
  return { ...scenario, clients, collectAfterMs };
}

function plainRotting(random: Random): Scenario {
  const scenario = quiet(random, 5);
  const others: readonly Fault[] = [
    "crash node",
    "crash coordinator",
    "partition",
    "break connections",
    "hand over",
    "lose writes",
  ];
  const keys = [...scenario.clients.keys, "list~1", "list~2"];
  return {
    ...scenario,
    slots: pick(random, [4, 16]),
    nodes: between(random, 3, 5),
    copies: chance(random, 0.7) ? 3 : pick(random, [2, 2, 4, 5]),
    clients: {
      ...scenario.clients,
      keys,
      clients: 3,
      operations: 30,
      pauseMsMax: pick(random, [500, 1_500]),
      gets: 0.6,
    },
    ...(chance(random, 0.5) && { scanned: "list~", counted: "list~" }),
    standbys: between(random, 0, 1),
    changes: between(random, 0, 1),
    changeKinds: ["addnode"],
    faults: ["damage disks", "damage disks", "damage a log", ...others.filter(() => chance(random, 0.3))],
    faultEveryMs: pick(random, [1_000, 2_500]),
    downMsMax: 3_000,
  };
}
