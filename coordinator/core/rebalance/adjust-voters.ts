// Adjusts the voter set to the nodes: when a topology operation ends, and whenever a voter is
// missing.

import { type Coroutine, sleep, wait } from "../coroutine.ts";
import { nextVoters, type VoterConditions } from "../election/voter-set.ts";
import type { Epoch } from "../epoch.ts";

/**
 * A removed node must not keep its vote. This is how often to check whether the others can agree on
 * that.
 */
const RETRY_MS = 2_000;

/**
 * Changes one voter at a time, until the set is right (V5).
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
    if (changed && accepted) continue;
    const stillVotes = epoch.state.voters.some(({ id }) => id === leaving);
    if (leaving === undefined || !stillVotes) return;
    yield* wait(sleep(epoch.timers, RETRY_MS));
  }
}
