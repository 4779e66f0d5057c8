// The shape in which keys come and go beneath a scan. The others are in shapes.ts.
import { pick, type Random } from "../world/random.ts";
import { quiet, type Scenario } from "./scenario.ts";

/** A key that is listed with a tombstone often has a value when it is read (C12). */
export function flickering(random: Random): Scenario {
  const scenario = quiet(random, 5);
  const keys = scenario.clients.keys.map((key) => `list~${key}`);
  return {
    ...scenario,
    clients: { ...scenario.clients, keys, clients: 8, operations: 60, pauseMsMax: 2, deletes: 0.5 },
    transactors: undefined,
    scanned: "list~",
    counted: "list~",
    faults: ["lose writes"],
    faultEveryMs: pick(random, [200, 1_000]),
    delayMsMax: pick(random, [3, 20]),
  };
}
