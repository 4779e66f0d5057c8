// Deletes expired keys that no client reads, so that their space can be used again (E6).
//
// All replicas list the keys whose values have expired. If a quorum lists the same version, and no
// write of the slot was under way then or has begun since, the leader deletes the key without
// reading it. If not, it does a quorum read, which also deletes the key (E3).
import { all, type Coroutine, sleep, wait } from "../coroutine.ts";
import { PAGE_KEYS_MAX, PAGE_KEYS_UNDER_LOAD, SLOTS } from "../../../shared/limits.ts";
import { pauseAfter } from "../sequencer/throttle.ts";
import type { Sequencer } from "../sequencer/sequencer.ts";
import type { Slot } from "../sequencer/slot.ts";
import { repairRead } from "../sequencer/repair-read.ts";
import { ownRead, type ReadOperation } from "../sequencer/operation.ts";
import { type ComparedKey, Listing, newestOf } from "../replicas/listing.ts";
import type { Epoch } from "../epoch.ts";

/** An idle leader sweeps all slots once in this time. */
const ROUND_MS = 2_000;
/** Slots that are listed together. */
const SLOTS_AT_ONCE = 1024;
const LIST_TIMEOUT_MS = 2_000;

interface Swept {
  /** The slot in which the next step begins. */
  readonly next: number;
  /** Whether it is known that more keys can be deleted. */
  readonly more: boolean;
}

/** Runs for as long as the leadership lasts. */
export function* sweepExpired(epoch: Epoch, sequencer: Sequencer): Coroutine<void> {
  const { active, timers, throttle } = epoch;
  const idleMs = ROUND_MS * Math.min(1, SLOTS_AT_ONCE / SLOTS);
  for (let slot = 0; active();) {
    const { now } = timers;
    const { clientsActive } = throttle; // at the end, our last deletion would still count
    const { next, more } = yield* sweep(epoch, sequencer, slot);
    slot = next < SLOTS ? next : 0;
    const pause = clientsActive ? pauseAfter(timers.now - now) : 0;
    const isUrgent = epoch.slots.some(({ mayExpire }) => mayExpire); // watchers wait for expiries
    yield* wait(sleep(timers, more ? pause : timers.untilBeat(idleMs, isUrgent)));
  }
}

/** Sweeps all slots once, without pauses. It may run beside `sweepExpired`. */
export function* sweepOnce(epoch: Epoch, sequencer: Sequencer): Coroutine<void> {
  for (let slot = 0; slot < SLOTS && epoch.active();) slot = (yield* sweep(epoch, sequencer, slot)).next;
}

function* sweep(epoch: Epoch, sequencer: Sequencer, first: number): Coroutine<Swept> {
  const { slots, moving, throttle, timers } = epoch;
  const end = first + SLOTS_AT_ONCE;
  const swept = slots.slice(first, end).filter(({ slot, held, mayExpire }) => mayExpire && !held && !moving.has(slot));
  if (swept.length === 0) return { next: end, more: false };
  const quiet = quietSlots(swept);
  const asked = swept.map((slot) => ({ slot, stamp: slot.stamp, members: slot.members }));
  const listing = new Listing(asked, { expiredBy: Math.floor(epoch.time()) });
  yield* listing.nextPage(epoch.peers, throttle.clientsActive ? PAGE_KEYS_UNDER_LOAD : PAGE_KEYS_MAX, LIST_TIMEOUT_MS);
  if (listing.isLasting) for (const slot of swept) if (slot.issuedCount === quiet.get(slot)) slot.nothingExpires();
  // Not all members have listed the slots after this one. Those are left for next time.
  const cutIn = listing.next?.slot;
  const found = listing.keys.filter(({ compared }) => compared.slot.slot <= (cutIn ?? SLOTS));
  // Decided for all of them before the first one is deleted, because that counts as a write.
  const isSure = (key: ComparedKey): boolean => {
    const { slot } = key.compared;
    const isQuiet = slot.issuedCount === quiet.get(slot) && !epoch.queues.busy(key.key);
    return isQuiet && newestOf(key).holders.length >= slot.quorum; // E6
  };
  const [sure, unsure] = [found.filter(isSure), found.filter((each) => !isSure(each))];
  const readOf = ({ key, compared }: ComparedKey): ReadOperation =>
    ownRead({ key, slot: compared.slot.slot }, timers.now);
  const writes = all(sure.map((each) => sequencer.deleteNow(readOf(each))));
  const reads = all(unsure.map((each) => repairRead(epoch, readOf(each))));
  const written = (yield* wait(writes)).some((outcome) => outcome?.type === "written");
  const absent = (yield* wait(reads)).some((outcome) => outcome.type === "value" && outcome.value === null);
  if (cutIn === undefined) return { next: end, more: false };
  // If nothing could be deleted, continue with the other slots.
  return written || absent ? { next: cutIn, more: true } : { next: cutIn + 1, more: false };
}

/**
 * The slots in which a quorum has every write so far, with the number of those writes. In the
 * others, a write may reach the replicas after they have made their lists.
 */
function quietSlots(slots: readonly Slot[]): ReadonlyMap<Slot, number> {
  const quiet = slots.filter(({ inFlight, inDoubt }) => inFlight === 0 && inDoubt.isEmpty); // E6
  return new Map(quiet.map((slot) => [slot, slot.issuedCount]));
}
