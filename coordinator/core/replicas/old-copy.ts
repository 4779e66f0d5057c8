// Decides what happens to a node with a stale data directory, such as a restored one (N11). It
// has lost writes and votes that it had confirmed. So it is ordered to start empty, and then copies
// everything from the other replicas. It moves the old files aside and deletes nothing. If it has
// the only copy of something, the operator has to decide.

import { type ClusterState, type Member, sealQuorum } from "../../../shared/model/cluster-state.ts";

export interface OldCopy {
  readonly member: Member;
  /** Where it runs. */
  readonly address: string;
  /** How far its log was. */
  readonly position: number;
}

export interface Verdict {
  /** `start empty`: the others have everything. `wait`: not all of those that are needed answer. */
  readonly next: "start empty" | "wait" | "refuse";
  /** For operators. */
  readonly text: string;
}

/**
 * @param answers Whether a node answers for a slot: it is neither an old copy itself, nor damaged
 * there.
 */
export function judgeOldCopy(
  { member: { id }, address }: OldCopy,
  { slots }: ClusterState,
  answers: (id: string, slot: number) => boolean,
): Verdict {
  const held = slots.flatMap(({ members }, slot) => (members.includes(id) ? [{ slot, members }] : []));
  const isOnlyCopy = held.some(({ members }) => members.length === 1);
  // Any write that was confirmed is on at least one of so many others (M2).
  const isCovered = held.every(
    ({ slot, members }) =>
      members.filter((other) => other !== id && answers(other, slot)).length >= sealQuorum(members.length),
  );
  const what = `node ${id} at ${address} was refused, because its data is an old copy: other nodes have recorded newer writes on it`;
  if (isOnlyCopy) {
    const text = `${what}. Some keys have no other copy. Start ${id} with its newest data. If that is lost, start ${id} with --accept-old-data`;
    return { next: "refuse", text };
  }
  if (isCovered)
    return { next: "start empty", text: `${what}. It starts empty and copies everything from the other replicas` };
  const text = `${what}. It starts empty and copies everything from the other replicas as soon as enough of them answer. If they are lost for good, start ${id} with --accept-old-data`;
  return { next: "wait", text };
}

/** For a node of this cluster whose id belongs to another disk by now (M10). */
export function replacedDiskText(id: string, address: string): string {
  return `node ${id} at ${address} has a disk that the cluster has replaced; start it with the newer one, or with --restored and --join, which fills it from the other replicas`;
}
