// Settles writes in doubt (C5) in the background, so that they do not wait for a client to use
// their keys. A read of the key resends the write until a quorum has it. Watchers then receive it,
// and their cursor can advance (W1, W2).
import { all, type Coroutine, sleep, wait } from "../coroutine.ts";
import { ownRead } from "../sequencer/operation.ts";
import { repairRead } from "../sequencer/repair-read.ts";
import type { Epoch } from "../epoch.ts";

const PAUSE_MS = 500;
const KEYS_AT_ONCE = 64;

/** W1. Runs until the leadership ends. */
export function* settleDoubts(epoch: Epoch): Coroutine<void> {
  const { active, slots, timers } = epoch;
  while (active()) {
    yield* wait(sleep(timers, timers.untilBeat(PAUSE_MS)));
    if (!active() || epoch.doubts.count === 0) continue;
    const open = slots.filter((slot) => !slot.inDoubt.isEmpty && !slot.held && epoch.reachesQuorum(slot));
    const keys = open.flatMap((slot) => slot.inDoubt.all()).slice(0, KEYS_AT_ONCE);
    yield* wait(all(keys.map((write) => repairRead(epoch, ownRead(write, timers.now)))));
  }
}
