// Seals slots (M2): raises the stamp at their old members, so that these can complete no write that
// the new members would miss:
//
//   1. Hold: new operations on the slots wait.
//   2. Quiesce: let running operations end, and settle those whose outcome is unknown.
//   3. Seal: raise the slots' stamp at the old members. They refuse everything that was sent
//      earlier.
//
// Not every old member has to answer. Of three, two are enough, because the third alone cannot
// confirm a write. Every acknowledged quorum write is then on at least one sealed member.

import { majority } from "../../../shared/model/cluster-state.ts";
import { type Coroutine, gather, run, sleep, wait } from "../coroutine.ts";
import { HOLD_MS_MAX, SETTLE_MS_MAX } from "../../../shared/limits.ts";
import type { OpResult } from "../../../shared/protocol/node-messages.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { Epoch } from "../epoch.ts";
import { ReplicaIo } from "../sequencer/replica-io.ts";
import type { Slot } from "../sequencer/slot.ts";
import type { PendingDigests } from "./digests.ts";
import { Abort, acceptedSlots, byNode, checkActive, type Migration, sendStep, type SlotChange } from "./steps.ts";

/** The members that were sealed, by slot. */
export type SealedMembers = ReadonlyMap<number, readonly NodeId[]>;

/** Makes new quorum operations on the slots wait until they are reopened. Returns the time. */
export function holdSlots({ epoch, changes }: Migration): number {
  for (const { slot } of changes) epoch.slot(slot).hold();
  return epoch.timers.now;
}

/** Waits until no operation runs in these slots, for at most SETTLE_MS_MAX. */
export function* operationsEnd({ timers }: Epoch, slots: readonly Slot[]): Coroutine<void> {
  const busy = slots.filter(({ inFlight }) => inFlight > 0);
  if (busy.length === 0) return;
  const idle = busy.map((slot) => slot.idle);
  yield* wait(gather(timers, idle, SETTLE_MS_MAX, () => false));
  yield* wait(sleep(timers, 0)); // the last one is still working on its answer
}

/**
 * Waits for at most twice SETTLE_MS_MAX. Operations that are still open then have an unknown
 * outcome.
 */
export function* quiesce({ epoch, changes }: Migration): Coroutine<void> {
  const slots = changes.map(({ slot }) => epoch.slot(slot));
  // M11: without a quorum, nothing can end or settle.
  const served = slots.filter((slot) => epoch.reachesQuorum(slot));
  yield* operationsEnd(epoch, served);
  epoch.ticks.interrupt(new Set(changes.map(({ slot }) => slot)));
  const deadline = epoch.timers.now + SETTLE_MS_MAX;
  const access = served.flatMap((slot) =>
    slot.inDoubt.all().map(({ key }) => new ReplicaIo(epoch, slot, key, deadline)),
  );
  yield* wait(
    gather(
      epoch.timers,
      access.map((io) => run(io.settleInDoubt())),
      SETTLE_MS_MAX,
      () => false,
    ),
  );
  // These writes must not be sent again: they would carry the stamp of the seal and be accepted.
  for (const io of access) io.interrupt();
  checkActive(epoch);
}

/**
 * Seals the slots at all old members that are connected, and asks for their digests. Requests to
 * one node keep their order, so the digests are those of the sealed slots.
 * @throws Abort if too few members answered
 */
export function* seal(migration: Migration, digests: PendingDigests): Coroutine<SealedMembers> {
  const { epoch, changes, stamp } = migration;
  for (const { slot } of changes) epoch.slot(slot).seal(stamp);
  const slots = byNode(changes, (change) => membersToSeal(epoch, change));
  const answers = sendStep(migration, "seal", slots);
  for (const [id, list] of slots) digests.ask(id, list);
  const results = yield* wait(answers);
  checkActive(epoch);
  const sealed = new Map<number, NodeId[]>(changes.map(({ slot }) => [slot, []]));
  [...slots].forEach(([id, list], index) => {
    for (const slot of acceptedSlots(results[index] as OpResult, list)) sealed.get(slot)?.push(id);
  });
  for (const change of changes) checkSealed(change, sealed.get(change.slot) ?? []);
  return sealed;
}

/** A damaged member cannot list its keys, so it is left out if the others are enough. */
function membersToSeal({ peers }: Epoch, { slot, old, sealsNeeded, next, kept, added }: SlotChange): NodeId[] {
  const up = old.filter((id) => peers.get(id)?.up === true);
  const intact = peers.intactIn(slot, up);
  if (intact.length === up.length) return up;
  const reached = kept.filter((id) => intact.includes(id)).length + added.length;
  return intact.length >= sealsNeeded && reached >= majority(next.length) ? intact : up;
}

function checkSealed({ slot, sealsNeeded, next, kept, added }: SlotChange, sealed: readonly NodeId[]): void {
  if (sealed.length < sealsNeeded)
    throw new Abort(`slot ${slot}: only ${sealed.length} of the ${sealsNeeded} required old members answered`);
  const reached = kept.filter((id) => sealed.includes(id)).length + added.length;
  if (reached < majority(next.length)) {
    throw new Abort(`slot ${slot}: only ${reached} of the ${majority(next.length)} required new members answered`);
  }
}

/** @throws Abort if the slots were held for too long, or the leadership ended */
export function checkHoldTime({ epoch, changes }: Migration, heldSince: number): void {
  checkActive(epoch);
  if (epoch.timers.now - heldSince > HOLD_MS_MAX)
    throw new Abort(`handing ${changes.length} slots over took longer than ${HOLD_MS_MAX} ms`);
}
