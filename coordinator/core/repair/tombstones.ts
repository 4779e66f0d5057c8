// Garbage-collects tombstones. A deleted key is kept as a tombstone, or else a replica that missed
// the delete would resurrect the old value. So a tombstone may be purged only when no replica can
// have anything older (N9):
//
//   1. Hold the slot and seal it at all of its members.
//   2. Compare the members. They must be equal, no write may be in doubt, and every transaction in
//      the slot's journal must be newer than the tombstones.
//   3. Purge tombstones that are older than the grace period. A node records the version, and
//      removes them in the background.
//   4. Reopen the slot under a new stamp, so that nodes refuse every request that was sent before.
//
// A member that misses step 3 follows at the next comparison (compare.ts).
//
// All slots become due whenever a sample is old enough (version-samples.ts), and no listing needs
// its tombstones (W14). Anti-entropy compares them in rotation, and hands them to `collect`. A slot
// stays due until it is purged, or needs no purge.

import { all, type Coroutine, type Future, gather, run, sleep, wait } from "../coroutine.ts";
import { SLOTS } from "../../../shared/limits.ts";
import type { OpResult } from "../../../shared/protocol/node-messages.ts";
import type { PurgeDelay } from "../../../shared/protocol/answers/status.ts";
import { compare, highest, type Version, ZERO } from "../../../shared/model/record.ts";
import type { Journals } from "../transactions/journals.ts";
import { digestsAgree, PendingDigests } from "../rebalance/digests.ts";
import { checkHoldTime, operationsEnd, seal, type SealedMembers } from "../rebalance/seal.ts";
import { Abort, acceptedSlots, byNode, checkActive, type Migration, newMigration } from "../rebalance/steps.ts";
import type { Epoch } from "../epoch.ts";
import { comparableMembers, type ComparedSlot } from "./compare.ts";
import { VersionSamples } from "./version-samples.ts";

/** Slots that are compared and held together. Their digests block the nodes' other requests. */
const SLOTS_AT_ONCE = 32;
const TICK_MS = 200;
/** Its multiples spread evenly over the slots. */
const GOLDEN_RATIO = 0.618;
/** How long to wait for a purge to be announced. Repairs wait, too. */
const ANNOUNCE_MS_MAX = 500;
/** Between two attempts at a slot, because each one delays its clients. */
const RETRY_MS = 5_000;

/** In ms of this leader's running time. */
interface Due {
  readonly since: number;
  nextAttemptAt: number;
}

export class TombstoneGc {
  readonly graceMs: number;
  /** Set once keys are watched (watch/listings.ts). */
  delayOf: ((upTo: Version, delayedMs: number) => PurgeDelay | undefined) | undefined;
  readonly #epoch: Epoch;
  readonly #journals: Journals;
  readonly #samples: VersionSamples;
  /** The samples that are old enough, but wait for a listing. The oldest first. */
  readonly #delayed: { readonly version: Version; readonly sinceRunMs: number }[] = [];
  #delay: PurgeDelay | undefined;
  /** Tombstones up to this version may be purged. */
  #upTo: Version = ZERO;
  /** The slots that may have such tombstones. */
  readonly #due = new Map<number, Due>();
  #announcing: Future<boolean> | undefined;

  constructor(epoch: Epoch, journals: Journals, graceMs: number) {
    this.graceMs = graceMs;
    this.#epoch = epoch;
    this.#journals = journals;
    this.#samples = new VersionSamples(epoch, graceMs);
  }

  /** For how long the slot that has waited longest has been due for a purge. 0 if none is due. */
  get overdueMs(): number {
    const [longest] = this.#due.values();
    return longest ? this.#samples.runMs - longest.since : 0;
  }

  /** The listing that the next purge waits for. */
  get delay(): PurgeDelay | undefined {
    return this.#delay;
  }

  /** Makes the slots due from time to time, until the leadership ends. */
  *run(isTimeKnown: () => boolean): Coroutine<void> {
    const { timers, active } = this.#epoch;
    while (active()) {
      if (isTimeKnown()) this.#tick();
      yield* wait(sleep(timers, timers.untilBeat(TICK_MS)));
    }
  }

  #tick(): void {
    this.#samples.tick();
    const { expiredUpTo, runMs } = this.#samples;
    if (compare(expiredUpTo, this.#delayed.at(-1)?.version ?? this.#upTo) > 0)
      this.#delayed.push({ version: expiredUpTo, sinceRunMs: runMs });
    for (const { version, sinceRunMs } of Array.from(this.#delayed)) {
      this.#delay = this.delayOf?.(version, runMs - sinceRunMs);
      if (this.#delay) return;
      this.#delayed.shift();
      this.#makeDue(version);
    }
  }

  #makeDue(upTo: Version): void {
    const { runMs } = this.#samples;
    this.#upTo = upTo;
    // Each leader begins at another slot, or short-lived ones would never reach the last.
    const first = Math.floor(this.#epoch.number * GOLDEN_RATIO * SLOTS);
    for (let place = 0; place < SLOTS; place++) {
      const slot = (first + place) % SLOTS;
      if (!this.#due.has(slot)) this.#due.set(slot, { since: runMs, nextAttemptAt: runMs });
    }
  }

  /** The slots for the next attempt, which begins with their comparison. */
  nextSlots(): number[] {
    const { runMs } = this.#samples;
    const slots: number[] = [];
    for (const [slot, due] of this.#due) {
      if (slots.length === SLOTS_AT_ONCE) break;
      if (runMs < due.nextAttemptAt) continue;
      due.nextAttemptAt = runMs + RETRY_MS;
      if (this.#isPossible(slot)) slots.push(slot);
    }
    return slots;
  }

  /**
   * Removes old tombstones where that is possible.
   * @param compared Slots of `nextSlots`. A busy one always differs, until it is held.
   */
  *collect(compared: readonly ComparedSlot[]): Coroutine<void> {
    const epoch = this.#epoch;
    const upTo = this.#upTo;
    const wanted: number[] = [];
    for (const { slot, digests } of compared) {
      const held = [...digests.values()];
      const mayHaveOld = held.some(({ tombstones, purged }) => tombstones > 0 && compare(purged, upTo) < 0);
      if (!mayHaveOld && held.length === slot.members.length) this.#due.delete(slot.slot);
      if (mayHaveOld) wanted.push(slot.slot);
    }
    if (wanted.length > 0 && (yield* this.#announce(upTo)))
      yield* epoch.throttle.run(() => this.#collectIn(wanted, upTo));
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
        epoch.propose((present) => ({
          ...present,
          purged: highest(present.purged ?? ZERO, upTo),
          purgedIn: epoch.number,
        })),
      );
    yield* wait(gather(epoch.timers, [this.#announcing], ANNOUNCE_MS_MAX, () => false));
    return isAnnounced();
  }

  /** N9: all members answer, and the slot is not being moved. */
  #isPossible(slot: number): boolean {
    const present = this.#epoch.moving.has(slot) ? undefined : comparableMembers(this.#epoch, slot);
    return present !== undefined && present.length === this.#epoch.slots[slot]?.members.length;
  }

  *#collectIn(group: readonly number[], upTo: Version): Coroutine<void> {
    const epoch = this.#epoch;
    const slots = epoch.active() ? group.filter((slot) => this.#isPossible(slot)) : [];
    const heldSince = epoch.timers.now;
    for (const slot of slots) epoch.slot(slot).hold();
    const quiet = yield* this.#waitUntilIdle(slots);
    if (quiet.length === 0) return;
    const moves = quiet.map((slot) => ({ slot, members: epoch.slots[slot]?.members ?? [] }));
    const migration = newMigration(epoch, moves);
    try {
      const digests = new PendingDigests(migration);
      const sealed = yield* seal(migration, digests);
      const agreeing = yield* this.#verifiedSlots(migration, sealed, digests, upTo);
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

  /** The slots that are sealed at all members, with equal contents and nothing in doubt. */
  *#verifiedSlots(
    migration: Migration,
    sealed: SealedMembers,
    asked: PendingDigests,
    upTo: Version,
  ): Coroutine<Set<number>> {
    // T9: an older transaction in a journal may be replayed, and resurrect a deleted key.
    const isSettled = (slot: number): boolean =>
      this.#epoch.slot(slot).inDoubt.isEmpty && this.#journals.isAfter(slot, upTo);
    const complete = migration.changes.filter(
      ({ slot, old }) => isSettled(slot) && old.every((id) => sealed.get(slot)?.includes(id)),
    );
    const digests = yield* asked.results(new Set(complete.flatMap(({ old }) => old)));
    return new Set(complete.map(({ slot }) => slot).filter((slot) => digestsAgree(digests.get(slot) ?? [])));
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
    for (const { slot } of changes) if (isDone(slot) && upTo === this.#upTo) this.#due.delete(slot);
  }

  /** Releases the slots under a new stamp. */
  #resume(slots: readonly number[]): void {
    const epoch = this.#epoch;
    if (!epoch.active()) return;
    const fresh = epoch.nextStamp();
    for (const slot of slots) epoch.slot(slot).reopen(fresh);
  }
}
