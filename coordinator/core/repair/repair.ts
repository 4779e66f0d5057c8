// Repairs the replicas of a slot, key by key. It lists the keys at every member, or only the parts
// of a large slot that differ (C13), and for each key that differs:
//
//   - A quorum has the highest version: copy it unchanged to the others (C9).
//   - No quorum has it: it may or may not have been acknowledged. The sequencer decides with a read
//     repair, which writes the value again under a new version (C6).
//
// Values pass through the coordinator, so the keys and bytes that are in flight are limited.

import { all, type Coroutine, run, wait } from "../coroutine.ts";
import { PAGE_KEYS_MAX, PAGE_KEYS_UNDER_LOAD } from "../../../shared/limits.ts";
import type { DataOp, OpResult, ReadResult } from "../../../shared/protocol/node-messages.ts";
import { compare, equal, type NodeId, type Version } from "../../../shared/model/record.ts";
import { askAll, type NodeRequest } from "../rebalance/steps.ts";
import { repairRead } from "../sequencer/repair-read.ts";
import { ownRead } from "../sequencer/operation.ts";
import { buildWrite } from "../sequencer/replicate.ts";
import { keyCountOf } from "../rebalance/digests.ts";
import { type ComparedKey, differs, Listing, newestOf } from "../replicas/listing.ts";
import { findDifferences, hasParts } from "../replicas/range-digests.ts";
import { newestBytes, valueGroups } from "../replicas/value-groups.ts";
import type { Epoch } from "../epoch.ts";
import { type ComparedSlot, isCurrent } from "./compare.ts";

const LIST_TIMEOUT_MS = 5_000;
/** For all reads of a group, and then for all writes. */
const ANSWERS_TIMEOUT_MS = 2_000;
/** Keys repaired in parallel. */
const KEYS_AT_ONCE = 1_024;
const KEYS_AT_ONCE_UNDER_LOAD = 256;
/** Few, so that large values on a slow network arrive in time instead of all being late. */
const FIXES_AT_ONCE = 4;

interface RepairResult {
  readonly keys: number;
  /** Slots in which something could not be repaired now. */
  readonly unrepaired: ReadonlySet<ComparedSlot>;
}

export function* repairSlots(epoch: Epoch, slots: readonly ComparedSlot[]): Coroutine<RepairResult> {
  const pacer = epoch.pace.onAllNodes();
  const unrepaired = new Set<ComparedSlot>();
  const [first] = slots;
  const isLarge = slots.length === 1 && first !== undefined && hasParts(keyCountOf(first.digests.values()));
  const differences = yield* isLarge ? differencesIn(epoch, first, unrepaired) : listAll(epoch, slots, unrepaired);
  let keys = 0;
  const keysAtOnce = (): number => (pacer.yields ? KEYS_AT_ONCE_UNDER_LOAD : KEYS_AT_ONCE);
  for (const { keys: group } of valueGroups(differences, newestBytes, keysAtOnce)) {
    if (!epoch.active()) break;
    const done = yield* pacer.run(() => repairKeys(epoch, group));
    keys += done.size;
    for (const difference of group) if (!done.has(difference)) unrepaired.add(difference.compared);
  }
  return { keys, unrepaired };
}

/** @param unlisted Receives the slots that could not be listed. */
function* listAll(
  epoch: Epoch,
  slots: readonly ComparedSlot[],
  unlisted: Set<ComparedSlot>,
): Coroutine<readonly Difference[]> {
  const pacer = epoch.pace.onAllNodes();
  const since = slots[0]?.firstMissedVersion;
  const listing = new Listing(slots, { sizes: true, ...(since && { since }) });
  do {
    const limit = pacer.yields ? PAGE_KEYS_UNDER_LOAD : PAGE_KEYS_MAX;
    yield* pacer.run(() => listing.nextPage(epoch.peers, limit, LIST_TIMEOUT_MS));
  } while (listing.next && epoch.active());
  for (const compared of listing.incomplete) unlisted.add(compared);
  return listing.keys.filter((key) => !unlisted.has(key.compared) && differs(key));
}

/** The same for one large slot. */
function* differencesIn(
  epoch: Epoch,
  compared: ComparedSlot,
  unlisted: Set<ComparedSlot>,
): Coroutine<readonly Difference[]> {
  const keyCount = keyCountOf(compared.digests.values());
  const { keys, refusal } = yield* findDifferences(epoch, compared, { keyCount, pacer: epoch.pace.onAllNodes() });
  if (!refusal) return keys;
  unlisted.add(compared);
  return [];
}

/** A key that differs between the members of its slot. */
type Difference = ComparedKey<ComparedSlot>;

/** Repairs keys in parallel. Returns those that are in sync now. */
function* repairKeys(epoch: Epoch, group: readonly Difference[]): Coroutine<Set<Difference>> {
  const copies = new Map<Copy, Difference>();
  const disputed: Difference[] = [];
  for (const difference of group) {
    if (!isCurrent(difference.compared)) continue;
    const copy = planCopy(difference);
    if (copy) copies.set(copy, difference);
    else disputed.push(difference);
  }
  const repaired = new Set<Difference>();
  function* resolveDisputed(): Coroutine<void> {
    for (let next = disputed.shift(); next; next = disputed.shift())
      if (yield* resolveByRead(epoch, next)) repaired.add(next);
  }
  const fixing = all(Array.from({ length: FIXES_AT_ONCE }, () => run(resolveDisputed())));
  const copied = yield* copyVersions(epoch, [...copies.keys()]);
  yield* wait(fixing);
  for (const copy of copied) repaired.add(copies.get(copy) as Difference);
  return repaired;
}

/**
 * Lets the sequencer decide (C6). If all members answer, all of them agree afterwards. If not, a
 * quorum does.
 */
function* resolveByRead(epoch: Epoch, { compared, key }: Difference): Coroutine<boolean> {
  const { slot, members } = compared.slot;
  const level = compared.digests.size === members.length ? "all" : "quorum";
  const operation = { ...ownRead({ key, slot }, epoch.timers.now), level } as const;
  return (yield* wait(repairRead(epoch, operation))).type === "value";
}

/** What to copy to which members. Undefined if no quorum has the highest version. */
function planCopy(difference: Difference): Copy | undefined {
  const { compared, key } = difference;
  const { version, holders } = newestOf(difference);
  const [holder] = holders;
  if (holders.length < compared.slot.quorum || holder === undefined) return undefined; // C9
  return { compared, key, version, holder, lacking: compared.members.filter((id) => !holders.includes(id)) };
}

/** A version that is copied from one member to others. */
export interface Copy {
  readonly compared: ComparedSlot;
  readonly key: string;
  readonly version: Version;
  readonly holder: NodeId;
  readonly lacking: readonly NodeId[];
}

/**
 * Copies versions that a quorum has. This needs no lock, because such a version can only be
 * replaced by a newer one. Returns the copies that are in sync now.
 */
export function* copyVersions(epoch: Epoch, copies: readonly Copy[]): Coroutine<Set<Copy>> {
  const reads = yield* askAll(epoch, copies.map(readOf), ANSWERS_TIMEOUT_MS);
  const done = new Set<Copy>();
  const written: Copy[] = [];
  const writes: NodeRequest[] = [];
  for (const [place, copy] of copies.entries()) {
    const read = reads[place] as OpResult;
    if (read.status === "error") continue;
    const { version } = read as ReadResult;
    // There is a newer write. It goes to every member by itself, and a member that misses it gets a
    // hint.
    if (compare(version, copy.version) > 0) done.add(copy);
    // Do not send anything to a slot that was sealed (M2) or moved since it was compared.
    if (!equal(version, copy.version) || !isCurrent(copy.compared)) continue;
    done.add(copy);
    const op = writeOf(copy, read as ReadResult);
    for (const node of copy.lacking) {
      written.push(copy);
      writes.push({ node, op });
    }
  }
  const results = yield* askAll(epoch, writes, ANSWERS_TIMEOUT_MS);
  for (const [place, result] of results.entries()) {
    if (result.status === "error" && result.code !== "SUPERSEDED") done.delete(written[place] as Copy);
  }
  return done;
}

function readOf({ compared, key, holder }: Copy): NodeRequest {
  const { slot, stamp } = compared;
  return { node: holder, op: { op: "read", slot: slot.slot, stamp, key } };
}

function writeOf({ compared, key }: Copy, found: ReadResult): DataOp {
  const { version, origin, value, operation = "" } = found;
  return buildWrite(compared.slot, version, { key, value, operation, origin }, found.expiresAt); // E1
}
