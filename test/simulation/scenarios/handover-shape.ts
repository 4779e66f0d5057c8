// Makes the leaders of a scenario hand over again and again, beside some of its own faults (T16).
import { between, chance, pick, type Random } from "../world/random.ts";
import { withTwoCopies } from "./last-copies.ts";
import type { Fault, Scenario } from "./scenario.ts";

export function withHandovers(random: Random, base: Scenario): Scenario {
  const handovers = pick<readonly Fault[]>(random, [
    ["hand over", "reboot machine"],
    ["hand over", "stall successor"],
    ["hand over", "hand over half"],
    ["hand over half", "reboot machine"],
    ["reboot machine", "stall successor"],
  ]);
  const scenario = {
    ...base,
    standbys: between(random, 1, 2),
    faults: [...handovers, ...base.faults.filter(() => chance(random, 0.5))],
    faultEveryMs: pick(random, [500, 1_000, 2_000]),
  };
  if (!base.transactors || chance(random, 0.6)) return scenario;
  const pair = withTwoCopies(random, scenario);
  return { ...pair, faults: [...handovers, ...pair.faults] };
}
