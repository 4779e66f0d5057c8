// Garbage-collects tombstones. A deleted key is kept as a tombstone, or else a replica that missed
// the delete would resurrect the old value. So a tombstone may be purged only when no replica can
// have anything older (N9):
//
//   1. Hold the slot and seal it at all of its members.
//   2. Compare the members again. They must be equal, no write may be in doubt, and no transaction
//      may be in the slot's journal.
//   3. Purge tombstones that are older than the grace period. A node records the version, and
//      removes them in the background.
//   4. Reopen the slot under a new stamp, which fences every request that was sent before.
//
// If a member misses step 3, it keeps a tombstone too many, which is harmless.

import { all, type Coroutine, type Future, gather, run, wait } from "../coroutine.ts";
import { PAGE_KEYS_MAX } from "../../../shared/limits.ts";
import type { OpResult } from "../../../shared/protocol/node-messages.ts";
import { compare, highest, type Version, ZERO } from "../../../shared/model/record.ts";
import type { Journals } from "../transactions/journals.ts";
import { digestsAgree, PendingDigests } from "../rebalance/digests.ts";
import { checkHoldTime, operationsEnd, seal, type SealedMembers } from "../rebalance/seal.ts";
import {
  Abort,
  acceptedSlots,
  byNode,
  checkActive,
  type Migration,
  newMigration,
  type SlotChange,
} from "../rebalance/steps.ts";
import { differs, Listing } from "../replicas/listing.ts";
import type { Epoch } from "../epoch.ts";
import { comparableMembers, type ComparedSlot } from "./compare.ts";

/** Slots that are held together. */
const SLOTS_AT_ONCE = 64;
/**
 * A longer gap between two ticks means that this process was suspended. The rest does not count.
 */
const TICK_GAP_MS_MAX = 1_000;
/** How long to wait for a purge to be announced. Repairs wait, too. */
const ANNOUNCE_MS_MAX = 500;
/** Marks within one grace period. */
const MARKS = 8;

export class TombstoneGc {
  readonly #epoch: Epoch;
  readonly #journals: Journals;
  readonly #graceMs: number;
  readonly #ages: VersionAges;
  /** For each slot, the running time before which there is no reason to check again. */
  readonly #nextCheckAt = new Map<number, number>();
  #announcing: Future<boolean> | undefined;

  constructor(epoch: Epoch, journals: Journals, graceMs: number) {
    this.#epoch = epoch;
    this.#journals = journals;
    this.#graceMs = graceMs;
    this.#ages = new VersionAges(graceMs);
  }

  /** Has to be called often, because it measures time. */
  tick(): void {
    this.#ages.tick(this.#epoch.timers.now, () => this.#epoch.nextVersion());
  }

  /**
   * Removes old tombstones where that is due and possible.
   * @param equal Slots whose members were found equal.
   */
  *collect(equal: readonly ComparedSlot[]): Coroutine<void> {
    const upTo = this.#ages.expiredUpTo;
    const due = equal.filter((compared) => this.#isDue(compared));
    if (!upTo || due.length === 0 || !(yield* this.#announce(upTo))) return;
    for (let start = 0; start < due.length; start += SLOTS_AT_ONCE) {
      const group = due.slice(start, start + SLOTS_AT_ONCE).map(({ slot }) => slot.slot);
      const slots = group.filter((slot) => this.#isPossible(slot));
      if (slots.length > 0 && this.#epoch.active()) yield* this.#collectIn(slots, upTo);
    }
  }

  /**
   * Writes to the cluster state that tombstones up to this version are about to be purged (W4).
   * @returns false if that is not possible now
   */
  *#announce(upTo: Version): Coroutine<boolean> {
    const epoch = this.#epoch;
    const isAnnounced = (): boolean => compare(epoch.state.purged ?? ZERO, upTo) >= 0;
    if (isAnnounced()) return true;
    // While etcd is down, this takes until it is back.
    if (this.#announcing?.done !== false)
      this.#announcing = run(
        epoch.propose((present) => ({ ...present, purged: highest(present.purged ?? ZERO, upTo) })),
      );
    yield* wait(gather(epoch.timers, [this.#announcing], ANNOUNCE_MS_MAX, () => false));
    return isAnnounced();
  }

  #isDue({ slot, digests }: ComparedSlot): boolean {
    const tombstones = [...digests.values()].some((found) => found.tombstones > 0);
    return tombstones && this.#ages.runMs >= (this.#nextCheckAt.get(slot.slot) ?? 0) && this.#isPossible(slot.slot);
  }

  /** N9: all members answer, and the slot is not being moved. */
  #isPossible(slot: number): boolean {
    const present = this.#epoch.moving.has(slot) ? undefined : comparableMembers(this.#epoch, slot);
    return present !== undefined && present.length === this.#epoch.slots[slot]?.members.length;
  }

  *#collectIn(slots: readonly number[], upTo: Version): Coroutine<void> {
    const epoch = this.#epoch;
    const heldSince = epoch.timers.now;
    for (const slot of slots) epoch.slot(slot).hold();
    const quiet = yield* this.#waitUntilIdle(slots);
    if (quiet.length === 0) return;
    const moves = quiet.map((slot) => ({ slot, members: epoch.slots[slot]?.members ?? [] }));
    const migration = newMigration(epoch, moves);
    try {
      const digests = new PendingDigests(migration);
      const sealed = yield* seal(migration, digests);
      const agreeing = yield* verifiedSlots(migration, this.#journals, sealed, digests);
      checkHoldTime(migration, heldSince);
      yield* this.#purge(migration, agreeing, upTo);
    } catch (error) {
      if (!(error instanceof Abort)) throw error;
    }
    this.#resume(quiet);
  }

  /**
   * Waits for running operations. Slots that stay busy are released, because a client matters more
   * than a tombstone.
   */
  *#waitUntilIdle(slots: readonly number[]): Coroutine<number[]> {
    const epoch = this.#epoch;
    const busy = (slot: number): boolean => epoch.slot(slot).inFlight > 0;
    yield* operationsEnd(
      epoch,
      slots.map((slot) => epoch.slot(slot)),
    );
    const quiet = slots.filter((slot) => !busy(slot));
    for (const slot of slots.filter(busy)) epoch.slot(slot).reopen();
    return quiet;
  }

  *#purge(migration: Migration, slots: ReadonlySet<number>, upTo: Version): Coroutine<void> {
    const changes = migration.changes.filter(({ slot }) => slots.has(slot));
    const members = [...byNode(changes, ({ old }) => old)];
    const op = { op: "purge", stamp: migration.stamp, upTo } as const;
    const answers = members.map(([id, list]) => this.#epoch.peers.ask(id, { ...op, slots: list }));
    const results = yield* wait(all(answers));
    checkActive(this.#epoch);
    const isDone = (slot: number): boolean =>
      members.every(([, list], index) => {
        const done = acceptedSlots(results[index] as OpResult, list);
        return done.includes(slot) || !list.includes(slot);
      });
    for (const { slot } of changes) {
      if (isDone(slot)) this.#nextCheckAt.set(slot, this.#ages.runMs + this.#graceMs);
    }
  }

  /** Releases the slots under a new stamp. */
  #resume(slots: readonly number[]): void {
    const epoch = this.#epoch;
    if (!epoch.active()) return;
    const fresh = epoch.nextStamp();
    for (const slot of slots) epoch.slot(slot).reopen(fresh);
  }
}

/** The slots that are sealed at all members, with equal contents and nothing in doubt. */
function* verifiedSlots(
  migration: Migration,
  journals: Journals,
  sealed: SealedMembers,
  asked: PendingDigests,
): Coroutine<Set<number>> {
  const { epoch } = migration;
  // T9: a transaction that is still in a journal may be replayed, and resurrect a deleted key.
  const isSettled = (slot: number): boolean => epoch.slot(slot).inDoubt.isEmpty && journals.isEmpty(slot);
  const complete = migration.changes.filter(
    ({ slot, old }) => isSettled(slot) && old.every((id) => sealed.get(slot)?.includes(id)),
  );
  const digests = yield* asked.results(new Set(complete.flatMap(({ old }) => old)));
  const equal = new Set<number>();
  for (const change of complete) {
    const { slot } = change;
    if (digestsAgree(digests.get(slot) ?? []) || (yield* hasEqualKeys(migration, change))) equal.add(slot);
  }
  return equal;
}

/**
 * Digests do not include tombstones that were removed. If only some members removed them last time,
 * the digests differ although the contents are equal. So compare the keys, if they fit on one page.
 */
function* hasEqualKeys({ epoch, stamp }: Migration, { slot, old }: SlotChange): Coroutine<boolean> {
  const listing = new Listing([{ slot: epoch.slot(slot), stamp, members: old }]);
  yield* listing.nextPage(epoch.peers, PAGE_KEYS_MAX);
  return listing.incomplete.length === 0 && !listing.keys.some(differs);
}

/**
 * Knows which versions are certainly old. From time to time it takes a new version as a mark:
 * everything below the mark was written earlier. It counts only the running time of this leader,
 * because nothing is known about the age of older versions.
 */
class VersionAges {
  readonly #graceMs: number;
  #runMs = 0;
  #tickedAt: number | undefined;
  readonly #marks: { readonly atRunMs: number; readonly version: Version }[] = [];

  /** @param graceMs The age at which a tombstone may be removed. */
  constructor(graceMs: number) {
    this.#graceMs = graceMs;
  }

  /** How long this leader has been running. */
  get runMs(): number {
    return this.#runMs;
  }

  /** @param newest Returns a new version. It is called only when a mark is set. */
  tick(now: number, newest: () => Version): void {
    if (this.#tickedAt !== undefined) this.#runMs += Math.min(TICK_GAP_MS_MAX, now - this.#tickedAt);
    this.#tickedAt = now;
    const last = this.#marks.at(-1);
    if (last && this.#runMs - last.atRunMs < this.#graceMs / MARKS) return;
    this.#marks.push({ atRunMs: this.#runMs, version: newest() });
    // Of the marks that are old enough, only the newest is needed.
    while (this.#marks[1] && this.#runMs - this.#marks[1].atRunMs >= this.#graceMs) this.#marks.shift();
  }

  /** Versions up to this one are older than the grace period. Undefined if none certainly is. */
  get expiredUpTo(): Version | undefined {
    const [first] = this.#marks;
    return first && this.#runMs - first.atRunMs >= this.#graceMs ? first.version : undefined;
  }
}
