// Makes storage nodes scrub their tables now, and follows their progress. The command `verify` and
// healing (N13) use this.

import { all, type Coroutine, run, sleep, wait } from "../coroutine.ts";
import { SLOTS } from "../../../shared/limits.ts";
import type { DamageReport, ScrubResult } from "../../../shared/protocol/node-messages.ts";
import type { Version } from "../../../shared/model/record.ts";
import type { Epoch } from "../epoch.ts";
import type { Peer } from "../replicas/peers.ts";

const POLL_MS = 200;
const TIMEOUT_MS = 2_000;

export interface Scrubbed {
  readonly peer: Peer;
  /** Why it has not scrubbed everything. Undefined: it has. */
  readonly failure: string | undefined;
  readonly damage: DamageReport | undefined;
}

/**
 * Returns when each node has finished a scrub that began after this call, or cannot.
 * @param progress Gets the slots that are checked, summed over the nodes.
 */
export function* scrubNow(
  epoch: Epoch,
  peers: readonly Peer[],
  progress?: (slots: number) => void,
): Coroutine<Scrubbed[]> {
  const round = epoch.nextVersion();
  const checked = peers.map(() => 0);
  const scrubs = peers.map((peer, place) =>
    run(
      scrubOne(epoch, peer, round, (slots) => {
        checked[place] = slots;
        progress?.(checked.reduce((sum, each) => sum + each, 0));
      }),
    ),
  );
  return yield* wait(all(scrubs));
}

/** A node that restarts meanwhile has forgotten the round, and begins again. */
function* scrubOne(epoch: Epoch, peer: Peer, round: Version, progress: (slots: number) => void): Coroutine<Scrubbed> {
  const { timers, peers } = epoch;
  let damage = peer.damage;
  while (epoch.active() && peers.get(peer.id) === peer && peer.state(timers.now) !== "down") {
    const result = yield* wait(peer.ask({ op: "scrub", round }, TIMEOUT_MS));
    if (result.status === "ok") {
      const { scrubbed } = result as ScrubResult;
      damage = (result as ScrubResult).damage;
      progress(scrubbed);
      if (scrubbed === SLOTS) return { peer, damage, failure: undefined };
    }
    yield* wait(sleep(timers, POLL_MS));
  }
  return { peer, damage, failure: "does not answer: start it" };
}
