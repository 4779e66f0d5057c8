// Finds the slots whose members differ. Every member sends a digest of the slot, and equal digests
// mean equal contents. A difference may only be a write that is still in flight, so repair.ts
// compares the keys before it changes anything.
//
// Slots that are being moved or purged, or of which too few members answer, are skipped.

import { all, type Coroutine, run, wait } from "../coroutine.ts";
import type { DigestResult } from "../../../shared/protocol/node-messages.ts";
import { compare, equal, highest, type NodeId, type Version, ZERO } from "../../../shared/model/record.ts";
import { digestsAgree, type SlotDigest, slotDigests } from "../rebalance/digests.ts";
import type { Slot } from "../sequencer/slot.ts";
import type { Compared } from "../replicas/listing.ts";
import type { Epoch } from "../epoch.ts";

const DIGEST_TIMEOUT_MS = 2_000;

export interface ComparedSlot extends Compared {
  /** The members' answers. */
  readonly digests: Map<NodeId, SlotDigest>;
  /** Nothing older than this is known to be missing. Undefined if nothing is known. */
  readonly firstMissedVersion: Version | undefined;
}

export interface Comparison {
  readonly same: readonly ComparedSlot[];
  readonly different: readonly ComparedSlot[];
  /** How many slots could not be compared now. Their hints stay. */
  readonly skipped: number;
}

/**
 * The members that can be compared now. Undefined if they are too few, or if the slot is moving.
 */
export function comparableMembers(epoch: Epoch, slot: number): readonly NodeId[] | undefined {
  const { slots, peers, moving, inLongPrecopy } = epoch;
  const { held, members, quorum } = slots[slot] as Slot;
  if (held || (moving.has(slot) && !inLongPrecopy.has(slot))) return undefined;
  const present = members.filter((id) => {
    const peer = peers.get(id);
    return peer?.up === true && peer.confirmed[slot] === 1;
  });
  // A damaged member cannot list its keys, but a digest that agrees needs no listing.
  return [peers.intactIn(slot, present), present].find(({ length }) => length >= quorum);
}

/** Whether the slot has not been held or moved since it was compared. */
export function isCurrent({ slot, stamp }: ComparedSlot): boolean {
  return !slot.held && equal(slot.stamp, stamp);
}

export function* compareSlots(epoch: Epoch, slots: readonly number[]): Coroutine<Comparison> {
  const asked = slots.flatMap((number): ComparedSlot[] => {
    const members = comparableMembers(epoch, number);
    if (!members) return [];
    const missed = members.map((id) => epoch.hints.take(id, number)).filter((version) => version !== undefined);
    const firstMissedVersion = missed.sort(compare)[0];
    const slot = epoch.slots[number] as Slot;
    return [{ slot, stamp: slot.stamp, members, digests: new Map(), firstMissedVersion }];
  });
  const purging = new Set<number>();
  yield* askMembers(epoch, asked, purging);
  const behind = asked.filter((compared) => isCurrent(compared) && missedPurge(epoch, compared));
  if (behind.length > 0) {
    yield* repeatPurges(epoch, behind);
    yield* askMembers(epoch, behind, purging);
  }
  const same: ComparedSlot[] = [];
  const different: ComparedSlot[] = [];
  for (const compared of asked) {
    const digests = [...compared.digests.values()];
    if (purging.has(compared.slot.slot)) keepHints(epoch, compared);
    else if (digests.length < compared.members.length || !isCurrent(compared)) putBackAsUnchecked(epoch, compared);
    else (digestsAgree(digests) ? same : different).push(compared);
  }
  return { same, different, skipped: slots.length - same.length - different.length };
}

/** @param purging Receives the slots that a member is still purging. */
function* askMembers(epoch: Epoch, asked: readonly ComparedSlot[], purging: Set<number>): Coroutine<void> {
  for (const { digests } of asked) digests.clear();
  const nodes = [...new Set(asked.flatMap(({ members }) => members))];
  const slotsOf = (id: NodeId): ComparedSlot[] => asked.filter(({ members }) => members.includes(id));
  yield* wait(all(nodes.map((id) => run(askDigests(epoch, id, slotsOf(id), purging)))));
}

/** Adds what the node has to its slots. */
function* askDigests(epoch: Epoch, id: NodeId, asked: readonly ComparedSlot[], purging: Set<number>): Coroutine<void> {
  const [slots, stamps] = [asked.map(({ slot }) => slot.slot), asked.map(({ stamp }) => stamp)];
  const result = yield* wait(epoch.peers.ask(id, { op: "digest", slots, stamps }, DIGEST_TIMEOUT_MS));
  if (result.status !== "error") {
    for (const [place, held] of slotDigests(result as DigestResult).entries()) asked[place]?.digests.set(id, held);
    return;
  }
  const refused = (result["purging"] ?? []) as readonly number[];
  for (const slot of refused) purging.add(slot);
  const others = asked.filter(({ slot }) => !purging.has(slot.slot));
  if (refused.length > 0 && others.length > 0) yield* askDigests(epoch, id, others, purging);
}

/** The highest version up to which a member has purged the slot. */
function purgedIn({ digests }: ComparedSlot): Version {
  return [...digests.values()].reduce((found, { purged }) => highest(found, purged), ZERO);
}

/** Whether the members may differ only because some have missed a purge. */
function missedPurge({ moving }: Epoch, compared: ComparedSlot): boolean {
  const digests = [...compared.digests.values()];
  if (digestsAgree(digests) || moving.has(compared.slot.slot)) return false;
  const upTo = purgedIn(compared);
  return digests.some(({ purged }) => compare(purged, upTo) < 0);
}

/**
 * N9: a member's purge proves that all members were equal up to its version, so the others need no
 * seal to follow. A repair would copy or rewrite each of these tombstones instead.
 */
function* repeatPurges({ peers }: Epoch, behind: readonly ComparedSlot[]): Coroutine<void> {
  const answers = behind.flatMap((compared) => {
    const upTo = purgedIn(compared);
    const op = { op: "purge", slots: [compared.slot.slot], stamp: compared.stamp, upTo, repeated: true } as const;
    const members = [...compared.digests].filter(([, { purged }]) => compare(purged, upTo) < 0);
    return members.map(([id]) => peers.ask(id, op, DIGEST_TIMEOUT_MS));
  });
  yield* wait(all(answers));
}

/** The comparison has decided nothing, and is no reason for a new hint. */
export function keepHints({ hints }: Epoch, { slot, members }: ComparedSlot): void {
  for (const id of members) if (hints.has(id, slot.slot)) hints.putBack(id, slot.slot);
}

/** The slot was compared and is in sync. */
export function clearHints({ hints }: Epoch, { slot, members }: ComparedSlot): void {
  for (const id of members) hints.clear(id, slot.slot);
}

/**
 * The slot was repaired. If only keys from a certain version on were listed, it is compared once
 * more.
 */
export function clearHintsAfterRepair(epoch: Epoch, compared: ComparedSlot): void {
  if (!compared.firstMissedVersion) return clearHints(epoch, compared);
  for (const id of compared.members) epoch.hints.recheck(id, compared.slot.slot);
}

/** The slot was not compared, or not repaired: nothing is known about its members. */
export function putBackAsUnchecked({ hints }: Epoch, { slot, members }: ComparedSlot): void {
  for (const id of members) hints.putBack(id, slot.slot);
}
