// Adjusts the voter set to the nodes: when a topology operation ends, and whenever a voter is
// missing.

import type { Coroutine } from "../coroutine.ts";
import { nextVoters, type VoterConditions } from "../election/voter-set.ts";
import type { Epoch } from "../epoch.ts";

/**
 * Changes one voter at a time, until the set is right or too few voters answer (V5).
 * @param leaving A node that is being removed.
 */
export function* adjustVoters(
  epoch: Epoch,
  conditions: (leaving: string | undefined) => VoterConditions,
  leaving?: string,
): Coroutine<void> {
  while (epoch.active()) {
    let changed = false as boolean;
    const accepted = yield* epoch.propose((state) => {
      const voters = nextVoters(state, conditions(leaving));
      changed = voters !== undefined;
      return voters ? { ...state, voters } : state;
    });
    if (!changed || !accepted) return;
  }
}
