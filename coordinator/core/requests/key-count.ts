// Answers `keycount`: the sum of the nodes' keys, divided by the number of copies.
//
// That takes one number from each node, where `stats` takes one for each slot. It is only right
// while all replicas are equal. Otherwise the answer has no number, and the caller scans.

import { SLOTS } from "../../../shared/limits.ts";
import type { KeyCountAnswer } from "../../../shared/protocol/client-messages.ts";
import { all, type Coroutine, wait } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import type { Leader } from "../leader.ts";
import { STATS_TIMEOUT_MS } from "../rebalance/slot-sizes.ts";
import type { Answer } from "../replicas/link.ts";

export function* keyCount(leader: Leader): Coroutine<Omit<KeyCountAnswer, "id">> {
  const { epoch } = leader;
  const copies = epoch.slot(0).members.length;
  if (!leader.time.known || !hasEqualReplicas(epoch, copies)) return { status: "ok", keys: null };
  const request = { op: "stats", expiredBy: Math.floor(epoch.time()) };
  const answers = yield* wait(all(epoch.peers.all().map((peer) => peer.call(request, STATS_TIMEOUT_MS))));
  const sumOf = (field: string): number => answers.reduce((sum, answer) => sum + Number(answer[field]), 0);
  if (!answers.every(hasCounted) || sumOf("slots") !== copies * SLOTS) return { status: "ok", keys: null };
  const stored = Math.round((sumOf("keys") - sumOf("expired")) / copies);
  return { status: "ok", keys: Math.max(0, stored - leader.journals.stored.length) };
}

/** As far as the leader knows, and apart from writes in flight. */
function hasEqualReplicas({ slots, peers, hints }: Epoch, copies: number): boolean {
  const hasEnoughCopies = slots.every(({ isRecovered, members }) => isRecovered && members.length === copies);
  if (copies === 0 || !hasEnoughCopies || hints.slotsInSync < SLOTS) return false;
  return peers
    .all()
    .every(
      (peer) =>
        peer.up &&
        slots.every(
          ({ slot, members }) => !members.includes(peer.id) || (peer.confirmed[slot] === 1 && !peer.isDamaged(slot)),
        ),
    );
}

/** After a start, a node counts some keys twice until it has looked up their older values. */
function hasCounted({ expired, uncounted }: Answer): boolean {
  return typeof expired === "number" && !uncounted;
}
