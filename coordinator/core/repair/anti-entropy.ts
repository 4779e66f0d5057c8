// Anti-entropy: keeps replicas in sync in the background. It compares, in this order:
//
//   1. Slots in which a connected node missed a write (hints.ts).
//   2. Slots that this leader has not compared since it was elected.
//   3. All slots in rotation, a few at a time. This finds differences that have no hint.
//
// A slot is compared by its digests (compare.ts) and repaired key by key if they differ
// (repair.ts). The `repair` command does the same for all slots at once. In between, slots that are
// due are compared, and their old tombstones are purged (tombstones.ts). That gives a slot a new
// stamp, which would end its repair, so the two never overlap. While clients are active, all of
// this is paced (../rebalance/pace.ts).

import { all, type Coroutine, run, sleep, wait } from "../coroutine.ts";
import { KvError } from "../../../shared/errors.ts";
import { SLOTS } from "../../../shared/limits.ts";
import type { RepairProgress } from "../../../shared/protocol/answers/repair.ts";
import { compare, type NodeId, ZERO } from "../../../shared/model/record.ts";
import type { Journals } from "../transactions/journals.ts";
import type { Epoch } from "../epoch.ts";
import {
  clearHints,
  clearHintsAfterRepair,
  comparableMembers,
  type ComparedSlot,
  compareSlots,
  type Comparison,
  keepHints,
  putBackAsUnchecked,
} from "./compare.ts";
import { repairSlots } from "./repair.ts";
import { TombstoneGc } from "./tombstones.ts";

/** How often to check for work. */
const CHECK_MS = 200;
/** Pause after a repair that failed, because its cause may last. */
const RETRY_MS = 400;
/** More would make a long iteration, above all in a new leader, which compares every slot. */
const SLOTS_AT_ONCE = 256;
/**
 * Slots compared at a time while clients are active. Computing digests blocks a node's clients, and
 * during a long comparison more slots differ because of new writes.
 */
const SLOTS_AT_ONCE_UNDER_LOAD = 32;
/** Keys to list at a time, over several slots. A slot with more keys is repaired alone. */
const KEYS_LISTED_MAX = 4_000;
/** Groups that are repaired in parallel while no client is active. */
const GROUPS_AT_ONCE = 4;
/** How many slots to compare, and how often, if no difference is known. */
const IDLE_SLOTS = 32;
const IDLE_EVERY_MS = 500;
/** The same while no client has asked for anything for as long as a whole round takes. */
const QUIET_EVERY_MS = 5_000;
/** The same while many client operations are in flight. */
const IDLE_SLOTS_BUSY = 4;
const BUSY_IN_FLIGHT = 64;

export const NOTHING_REPAIRED: RepairProgress = {
  slotsTotal: 0,
  slotsCompared: 0,
  slotsDifferent: 0,
  keysRepaired: 0,
  slotsLeft: 0,
};

export class AntiEntropy {
  readonly #epoch: Epoch;
  /** Everything repaired during this leadership. */
  #totals = NOTHING_REPAIRED;
  readonly tombstoneGc: TombstoneGc;
  #idleNext = 0;
  #idleAt: number;
  #repairing = false;
  /**
   * Which node's slots come first. The others would starve if many of these failed each time.
   */
  #firstNode = 0;

  /**
   * @param collectAfterMs The age at which tombstones are removed (N9).
   * @param isAlone A single node has no differences that a rotation could find.
   */
  constructor(epoch: Epoch, journals: Journals, collectAfterMs: number, isAlone = false) {
    this.#epoch = epoch;
    this.#idleAt = isAlone ? Infinity : 0;
    this.tombstoneGc = new TombstoneGc(epoch, journals, collectAfterMs);
  }

  get totals(): RepairProgress {
    return this.#totals;
  }

  /** Runs until the leadership ends. */
  *run(): Coroutine<void> {
    const { timers, active } = this.#epoch;
    this.#idleAt = Math.max(this.#idleAt, timers.now + IDLE_EVERY_MS);
    while (active()) {
      const due = this.#dueSlots();
      const done = due.length > 0 ? yield* this.#compareAndRepair(due) : NOTHING_REPAIRED;
      const purgeable = this.#repairing ? [] : this.tombstoneGc.nextSlots();
      if (purgeable.length > 0) yield* this.#purge(purgeable);
      if (done.slotsLeft > 0) yield* wait(sleep(timers, RETRY_MS));
      else if (due.length + purgeable.length === 0) yield* wait(sleep(timers, timers.untilBeat(CHECK_MS)));
    }
  }

  *#purge(slots: readonly number[]): Coroutine<void> {
    const { same, different } = yield* this.#compareOnce(slots);
    for (const compared of different) keepHints(this.#epoch, compared);
    yield* this.tombstoneGc.collect([...same, ...different]);
  }

  /**
   * The `repair` command: compares and repairs all slots now, or those of one node.
   * @param progress Called after every group of slots.
   */
  *repair(node: NodeId | undefined, progress: (so: RepairProgress) => void): Coroutine<RepairProgress | KvError> {
    if (this.#repairing) return new KvError("OVERLOADED", "a repair is already running. Wait until it ends");
    this.#repairing = true;
    const { slots, active } = this.#epoch;
    const wanted = slots.filter(({ members }) => node === undefined || members.includes(node)).map(({ slot }) => slot);
    let sum: RepairProgress = { ...NOTHING_REPAIRED, slotsTotal: wanted.length };
    progress(sum);
    for (let start = 0; start < wanted.length && active();) {
      const group = wanted.slice(start, start + this.#slotsAtOnce);
      sum = sumProgress(sum, yield* this.#compareAndRepair(group));
      start += group.length;
      progress(sum);
    }
    this.#repairing = false;
    return active()
      ? sum
      : new KvError("NOT_LEADER", "this coordinator is no longer the leader. Start the repair again");
  }

  /** The slots to compare next: those with hints for connected nodes, or else a few of all. */
  #dueSlots(): number[] {
    const { hints, peers, timers } = this.#epoch;
    const found = new Set<number>();
    const ready = (slot: number): boolean => comparableMembers(this.#epoch, slot) !== undefined;
    const nodes = peers.all().filter(({ up }) => up);
    this.#firstNode = (this.#firstNode + 1) % Math.max(1, nodes.length);
    for (const { id } of [...nodes.slice(this.#firstNode), ...nodes.slice(0, this.#firstNode)]) {
      const own = (slot: number): boolean => ready(slot) && peers.get(id)?.confirmed[slot] === 1;
      for (const slot of hints.hintedSlots(id, this.#slotsAtOnce - found.size, own)) found.add(slot);
    }
    if (found.size > 0 || timers.now < this.#idleAt) return [...found];
    const isQuiet = timers.now - this.#epoch.load.idleSince > (SLOTS / IDLE_SLOTS) * IDLE_EVERY_MS;
    this.#idleAt = timers.now + (isQuiet ? QUIET_EVERY_MS : IDLE_EVERY_MS);
    return this.#idleSlots().filter(ready);
  }

  get #slotsAtOnce(): number {
    return this.#epoch.pace.onAllNodes().yields ? SLOTS_AT_ONCE_UNDER_LOAD : SLOTS_AT_ONCE;
  }

  #idleSlots(): number[] {
    const busy = this.#epoch.load.inFlight > BUSY_IN_FLIGHT;
    const count = Math.min(busy ? IDLE_SLOTS_BUSY : IDLE_SLOTS, SLOTS);
    const first = this.#idleNext;
    this.#idleNext = (first + count) % SLOTS;
    return Array.from({ length: count }, (_, index) => (first + index) % SLOTS);
  }

  *#compareAndRepair(slots: readonly number[]): Coroutine<RepairProgress> {
    const epoch = this.#epoch;
    const { same, different, skipped } = yield* this.#compare(slots);
    const work: Work = { groups: groupSlots(different), keysRepaired: 0, slotsLeft: skipped };
    const helpers = Array.from({ length: GROUPS_AT_ONCE - 1 }, () => run(this.#repairGroups(work, "helping")));
    yield* this.#repairGroups(work, "alone");
    yield* wait(all(helpers));
    const { keysRepaired, slotsLeft } = work;
    const slotsCompared = same.length + different.length;
    const done = { slotsTotal: 0, slotsCompared, slotsDifferent: different.length, keysRepaired, slotsLeft };
    this.#totals = sumProgress(this.#totals, done);
    for (const group of work.groups) for (const compared of group) putBackAsUnchecked(epoch, compared);
    return done;
  }

  /**
   * Compares slots. If one differs without a hint, it is compared again, because usually a write
   * was in flight.
   */
  *#compare(slots: readonly number[]): Coroutine<Comparison> {
    const first = yield* this.#compareOnce(slots);
    const surprising = first.different.filter(({ firstMissedVersion }) => firstMissedVersion === undefined);
    if (surprising.length === 0 || !this.#epoch.throttle.clientsActive) return first;
    for (const compared of surprising) putBackAsUnchecked(this.#epoch, compared);
    const again = yield* this.#compareOnce(surprising.map(({ slot }) => slot.slot));
    return {
      same: [...first.same, ...again.same],
      different: [
        ...first.different.filter(({ firstMissedVersion }) => firstMissedVersion !== undefined),
        ...again.different,
      ],
      skipped: first.skipped + again.skipped,
    };
  }

  *#compareOnce(slots: readonly number[]): Coroutine<Comparison> {
    const found = yield* this.#epoch.pace.onAllNodes().run(() => compareSlots(this.#epoch, slots));
    for (const compared of found.same) clearHints(this.#epoch, compared);
    return found;
  }

  /**
   * Repairs groups until none is left. Helpers run in parallel and stop when clients become active.
   */
  *#repairGroups(work: Work, as: "alone" | "helping"): Coroutine<void> {
    const epoch = this.#epoch;
    while (epoch.active() && (as === "alone" || !epoch.pace.onAllNodes().yields)) {
      const group = work.groups.shift();
      if (!group) return;
      const found = yield* repairSlots(epoch, group);
      work.keysRepaired += found.keys;
      work.slotsLeft += found.unrepaired.size;
      for (const compared of group)
        (found.unrepaired.has(compared) ? putBackAsUnchecked : clearHintsAfterRepair)(epoch, compared);
    }
  }
}

interface Work {
  readonly groups: ComparedSlot[][];
  keysRepaired: number;
  slotsLeft: number;
}

/** Groups slots, so that a group has a limited number of keys. */
function groupSlots(slots: readonly ComparedSlot[]): ComparedSlot[][] {
  const found: ComparedSlot[][] = [];
  let keys = Infinity;
  // Slots with a known first missed version are listed from that version on, so they come first.
  const known = slots.filter(({ firstMissedVersion }) => firstMissedVersion !== undefined);
  const others = slots.filter(({ firstMissedVersion }) => firstMissedVersion === undefined);
  for (const compared of [...known, ...others]) {
    const own = Math.max(0, ...[...compared.digests.values()].map((held) => held.keys + held.tombstones));
    if (keys + own > KEYS_LISTED_MAX || !sameSince(compared, found.at(-1)?.[0])) {
      found.push([]);
      keys = 0;
    }
    found.at(-1)?.push(compared);
    keys += own;
  }
  return found;
}

function sameSince(a: ComparedSlot, b: ComparedSlot | undefined): boolean {
  return b !== undefined && compare(a.firstMissedVersion ?? ZERO, b.firstMissedVersion ?? ZERO) === 0;
}

function sumProgress(a: RepairProgress, b: RepairProgress): RepairProgress {
  return {
    slotsTotal: a.slotsTotal + b.slotsTotal,
    slotsCompared: a.slotsCompared + b.slotsCompared,
    slotsDifferent: a.slotsDifferent + b.slotsDifferent,
    keysRepaired: a.keysRepaired + b.keysRepaired,
    slotsLeft: a.slotsLeft + b.slotsLeft,
  };
}
