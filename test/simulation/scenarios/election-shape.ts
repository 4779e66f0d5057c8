// The shape for the election. The others are in shapes.ts.
import { between, chance, pick, type Random } from "../world/random.ts";
import { type Fault, quiet, type Scenario } from "./scenario.ts";

const OTHER_FAULTS: readonly Fault[] = [
  "crash node",
  "crash coordinator",
  "hand over",
  "split nodes",
  "strand leader",
  "sleeping candidate",
  "move coordinator",
  "restore coordinator",
  "copy coordinator",
  "replace disk",
  "old copy",
];

/** One slow client, while leaders, voters and disks keep changing (C1, V1–V8, N11). */
export function electing(random: Random): Scenario {
  const scenario = quiet(random, 2);
  const nodes = pick(random, [1, 2, 2, 2, 3, 3, 3, 3, 4, 5]);
  const identities: readonly Fault[] = nodes <= 2 ? ["copy coordinator"] : ["replace disk", "earlier disk"];
  return {
    ...scenario,
    nodes,
    spareNodes: 1,
    zones: false,
    clients: { ...scenario.clients, clients: 1, operations: 8, pauseMsMax: 4_000 },
    transactors: undefined,
    pubsub: false,
    quorumReaders: false,
    standbys: between(random, 1, 2),
    changes: pick(random, [0, 4, 8]),
    changeKinds: ["addnode", "addnode", "removenode"],
    faults: ["bare majority", "bare majority", ...identities, ...OTHER_FAULTS.filter(() => chance(random, 0.25))],
    faultEveryMs: pick(random, [400, 1_000]),
    lateness: pick(random, [0, 0.7]),
    delayMsMax: pick(random, [3, 20]),
    downMsMax: 3_000,
    awayAfterMs: pick(random, [undefined, 500]),
    replaceAfterMs: pick(random, [undefined, 2_000]),
  };
}
