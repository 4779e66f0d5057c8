// Collects the size of each slot from the nodes. Storage nodes count their keys with every write,
// so they answer at once, however many they have.

import { all, type Coroutine, wait } from "../coroutine.ts";
import type { SlotSizeRow } from "../../../shared/protocol/node-messages.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { Answer } from "../replicas/link.ts";
import type { Epoch } from "../epoch.ts";

/** A node under full load may need some hundred ms to answer. */
export const STATS_TIMEOUT_MS = 1_000;

/** What one replica of a slot holds. `bytes` includes keys and versions. */
export interface SlotSize {
  readonly keys: number;
  readonly bytes: number;
}

/** What the nodes answer to `stats`. */
export type NodeAnswers = ReadonlyMap<NodeId, Answer>;

/** @param sizes Whether to ask for the keys of each slot, too. */
export function* askNodes({ peers }: Pick<Epoch, "peers">, sizes: boolean): Coroutine<NodeAnswers> {
  const asked = peers.all();
  const request = sizes ? { op: "stats", sizes } : { op: "stats" };
  const answers = yield* wait(all(asked.map((peer) => peer.call(request, STATS_TIMEOUT_MS))));
  return new Map(asked.map(({ id }, index) => [id, answers[index] as Answer]));
}

export interface SlotSizes {
  readonly sizeOf: (slot: number) => SlotSize;
  /** Slots of which no node has answered. They count as empty. */
  readonly unknownSlots: number;
}

/**
 * The size of each slot, from the median replica if they differ. So a single one that has missed
 * puts or deletes does not count. Of two replicas, the one with more keys counts.
 */
export function slotSizes({ peers, slots }: Pick<Epoch, "peers" | "slots">, answers: NodeAnswers): SlotSizes {
  const sizesOf = new Map([...answers].map(([node, answer]) => [node, sizesIn(answer)]));
  let unknownSlots = 0;
  const sizes = slots.map(({ slot, members }) => {
    const answered = members.filter((node) => sizesOf.get(node) && peers.get(node)?.confirmed[slot] === 1);
    if (answered.length === 0 && members.length > 0) unknownSlots++;
    const found = answered.map((node) => sizesOf.get(node)?.get(slot) ?? EMPTY).sort((a, b) => b.keys - a.keys);
    return found[Math.floor((found.length - 1) / 2)] ?? EMPTY;
  });
  return { sizeOf: (slot) => sizes[slot] ?? EMPTY, unknownSlots };
}

const EMPTY: SlotSize = { keys: 0, bytes: 0 };

/** Undefined if the node did not answer. It leaves out empty slots. */
export function sizesIn(answer: Answer): Map<number, SlotSize> | undefined {
  const rows = answer["sizes"] as readonly SlotSizeRow[] | undefined;
  return rows && new Map(rows.map(([slot, keys, bytes]) => [slot, { keys, bytes }]));
}
