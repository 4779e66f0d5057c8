// Serves the slot map: which nodes hold which slots, so that clients can read directly from the
// nodes (Q1, Q2).
import { tableText } from "../../../shared/model/cluster-state.ts";
import type { HoldersAnswer } from "../../../shared/protocol/client-messages.ts";
import { format, parsePair } from "../../../shared/model/record.ts";
import type { Leader } from "../leader.ts";

/** @param since `at` of an earlier answer. If this leader gave it, only changes are listed. */
export function holders(leader: Leader, since: string | undefined): Omit<HoldersAnswer, "id"> {
  const { state, epoch, slotChanges } = leader;
  const [knownEpoch, known] = parsePair(since ?? "") ?? [0, 0];
  const isKnown = knownEpoch === epoch.number;
  const places = new Map(state.members.map(({ id }, place) => [id, place]));
  const placements: (readonly number[])[] = [];
  const numbers = new Map<string, number>();
  const changed = epoch.slots.filter(({ changedAt }) => !isKnown || changedAt > known);
  const table = changed.map(({ readStamp, members, memberKey }) => {
    const name = readStamp ? `${format(readStamp)} ${memberKey}` : "";
    const number = numbers.get(name) ?? placements.length;
    if (number === placements.length) {
      numbers.set(name, number);
      placements.push(readStamp ? [...readStamp, ...members.map((id) => places.get(id) ?? 0)] : []);
    }
    return number;
  });
  const members = state.members.map(({ id, address, incarnation }) => ({ id, address, incarnation }));
  const about = {
    status: "ok",
    at: format([epoch.number, slotChanges.latest]),
    seed: state.seed,
    members,
    placements,
  } as const;
  if (!isKnown) return { ...about, table: tableText(table) };
  return { ...about, changes: changed.flatMap(({ slot }, index) => [slot, table[index] as number]) };
}
