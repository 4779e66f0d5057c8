// Counts the values that have expired, and that the leader has not deleted yet (E6). The engine's
// counts of keys include them.
import { PAGE_KEYS_MAX } from "../../shared/limits.ts";
import type { Engine } from "../engine/engine.ts";
import type { Control } from "./control.ts";
import { VISITED_BYTES_MAX } from "./transfer.ts";

/** Undefined if that takes more work than one page of a listing. */
export function countExpired(engine: Engine, control: Control, time: number): number | undefined {
  let [keys, bytes] = [0, 0];
  for (const [slot, { role }] of control.state.slots.entries()) {
    if (role !== "member") continue;
    for (const { valueBytes } of engine.expired(slot, time, PAGE_KEYS_MAX + 1 - keys)) {
      keys++;
      bytes += valueBytes;
    }
    if (keys > PAGE_KEYS_MAX || bytes > VISITED_BYTES_MAX) return undefined;
  }
  return keys;
}
