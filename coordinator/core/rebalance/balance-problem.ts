// Detects an oversized partition, for a warning in `status`. Nodes get shares of the slots
// regardless of their size, and a slot is never split. So one large partition can fill the nodes
// that hold it, while others are nearly empty.

import { type Coroutine, wait } from "../coroutine.ts";
import { partitionKeyOf } from "../../../shared/model/hash.ts";
import { PAGE_KEYS_UNDER_LOAD } from "../../../shared/limits.ts";
import type { ListResult, SlotSizeRow } from "../../../shared/protocol/node-messages.ts";
import type { Epoch } from "../epoch.ts";
import type { NodeAnswers } from "./slot-sizes.ts";

/** A slot is too large if it has this share of a node's data, and at least so many bytes. */
const SHARE_MAX = 1 / 4;
const BYTES_MIN = 64 * 1024 * 1024;
/** After this time, `status` does without the name. */
const NAME_TIMEOUT_MS = 300;

/** @param answers What the nodes answer to `stats`. */
export function* balanceProblem(
  { peers, slots }: Pick<Epoch, "peers" | "slots">,
  answers: NodeAnswers,
): Coroutine<string | undefined> {
  const [worst] = [...answers]
    .flatMap(([node, { bytes: total, largest }]) => {
      const [slot, , bytes] = (largest ?? [0, 0, 0]) as SlotSizeRow;
      return bytes >= BYTES_MIN ? [{ node, slot, share: bytes / (total as number) }] : [];
    })
    .sort((a, b) => b.share - a.share);
  if (!worst || worst.share < SHARE_MAX) return undefined;
  const { node, slot, share } = worst;
  const stamp = slots[slot]?.stamp ?? [0, 0];
  const op = { op: "list", slots: [slot], stamps: [stamp], limit: PAGE_KEYS_UNDER_LOAD } as const;
  const listed = yield* wait(peers.ask(node, op, NAME_TIMEOUT_MS));
  // Nearly all keys of such a slot have the same partition key.
  const key = (listed as Partial<ListResult>).entries?.at(-1)?.[1];
  const part = key === undefined ? undefined : partitionKeyOf(key);
  const what = part === undefined ? `slot ${slot}` : `${part}~`;
  const advice = part === undefined ? "" : ": choose longer partition keys";
  return `${what} has ${Math.round(100 * share)} % of the data of ${node}, and is never split${advice}`;
}
