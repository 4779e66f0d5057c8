// Reads a large value, once enough replicas have reported the same version of it.
//
// Only one of them sends the value. The next one is asked if that fails, or takes half of the time
// that is left. If all were asked at once, a busy network would be filled with copies, and
// everything behind them would be late.
import { type Coroutine, Future, wait } from "../coroutine.ts";
import type { OpResult, ReadResult } from "../../../shared/protocol/node-messages.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { Epoch } from "../epoch.ts";
import type { Slot } from "./slot.ts";

interface LargeValue {
  readonly key: string;
  /** The replicas that have reported the version. */
  readonly holders: readonly NodeId[];
  /** Asked when the read has waited behind other large ones. */
  readonly isWanted: () => boolean;
}

/**
 * @returns what the first of them has sent. It may have a newer version by now. Undefined: none
 * has. "unwanted": it was not requested.
 */
export function* readLarge(
  { timers, replicas, ticks }: Epoch,
  { slot, stamp }: Slot,
  { key, holders, isWanted }: LargeValue,
  deadline: number,
): Coroutine<ReadResult | "unwanted" | undefined> {
  for (const node of holders) {
    if (ticks.ended) return undefined;
    const answered = new Future<OpResult | undefined>();
    const timer = timers.after((deadline - timers.now) / 2, () => answered.resolve(undefined));
    const settled = (_node: NodeId, result: OpResult): void => answered.resolve(result);
    const listener = { settled, isWanted: () => !answered.done && isWanted() };
    replicas.sendLarge(node, { op: "read", slot, stamp, key }, listener);
    const result = yield* wait(answered);
    timer.cancel();
    if (result?.status === "ok") return result as ReadResult;
    if (result?.code === "CANCELLED") return "unwanted";
  }
  return undefined;
}
