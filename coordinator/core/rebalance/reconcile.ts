// Makes the new members of a slot equal to its sealed old members (M3). Only slots whose digests
// differ are compared key by key, and only where they differ (replicas/range-digests.ts):
//
//   - Members have different versions of a key: write the highest value again, under a new version,
//     to the whole new set. It may have been acknowledged, so a quorum must have it.
//   - No sealed member has the key: the new members remove it.
//
// A value that is written again stays "in doubt" (C5) until the migration commits.

import { majority } from "../../../shared/model/cluster-state.ts";
import { all, type Coroutine, run, wait } from "../coroutine.ts";
import { type Digest, digestEqual, entryDigest, toggle } from "../../../shared/model/hash.ts";
import { PAGE_KEYS_MAX } from "../../../shared/limits.ts";
import type { ReadResult } from "../../../shared/protocol/node-messages.ts";
import { equal, isZero, type NodeId, originOf, type Version, ZERO } from "../../../shared/model/record.ts";
import { Rewrite } from "../repair/damaged-keys.ts";
import { type Compared, type ComparedKey, Listing, newestOf } from "../replicas/listing.ts";
import { type Differences, findDifferences } from "../replicas/range-digests.ts";
import { newestBytes, valueGroups } from "../replicas/value-groups.ts";
import { RECOVERY } from "../sequencer/operation.ts";
import { buildWrite } from "../sequencer/replicate.ts";
import { LockedKey } from "../transactions/locked-key.ts";
import { digestsAgree, keyCountOf, PendingDigests, type SlotDigest } from "./digests.ts";
import { UNPACED } from "./pace.ts";
import type { RewriteBudget } from "./rewrite-budget.ts";
import type { SealedMembers } from "./seal.ts";
import {
  Abort,
  acceptedSlots,
  askAll,
  checkActive,
  describeRefusal,
  type Migration,
  type SlotChange,
  STEP_TIMEOUT_MS,
} from "./steps.ts";

/**
 * M3: brings the new members up to date with the sealed ones.
 * @param asked Digests of all old and new members.
 * @throws Abort
 */
export function* reconcile(
  migration: Migration,
  sealed: SealedMembers,
  asked: PendingDigests,
  budget: RewriteBudget,
): Coroutine<void> {
  const sealedOf = ({ slot }: SlotChange): readonly NodeId[] => sealed.get(slot) ?? [];
  const digests = yield* asked.results(participants(migration, sealedOf));
  const heldIn = ({ slot }: SlotChange): readonly SlotDigest[] => digests.get(slot) ?? [];
  const different = migration.changes.filter((change) => !digestsAgree(heldIn(change)));
  const work = different.map((change) =>
    run(reconcileSlot(migration, change, { sealed: sealedOf(change), keyCount: keyCountOf(heldIn(change)) }, budget)),
  );
  const failures = (yield* wait(all(work))).filter((text) => text !== undefined);
  if (failures[0] !== undefined) throw new Abort(failures[0]);
}

// This runs for every slot while it is held. It builds no lists, because such rare code is never
// optimized.
function participants({ changes }: Migration, sealedOf: (change: SlotChange) => readonly NodeId[]): Set<NodeId> {
  const ids = new Set<NodeId>();
  for (const change of changes) {
    for (const id of sealedOf(change)) ids.add(id);
    for (const id of change.added) ids.add(id);
  }
  return ids;
}

/** Returns why it failed, or undefined. */
function* reconcileSlot(
  migration: Migration,
  change: SlotChange,
  { sealed, keyCount }: { readonly sealed: readonly NodeId[]; readonly keyCount: number },
  budget: RewriteBudget,
): Coroutine<string | undefined> {
  const { epoch, stamp } = migration;
  const members = [...sealed, ...change.added];
  const compared = { slot: epoch.slot(change.slot), stamp, members };
  try {
    const found = yield* findDifferences(epoch, compared, { keyCount, pacer: UNPACED });
    checkActive(epoch);
    const { refusal } = found;
    if (refusal)
      throw new Abort(`node ${refusal.member} could not list slot ${change.slot}: ${refusal.answer.message}`);
    yield* reconcileKeys(migration, change, sealed.length, found, budget);
    return undefined;
  } catch (error) {
    if (error instanceof Abort) return error.message;
    throw error;
  }
}

/** @param sealed How many members are sealed. They come first, and the new ones follow. */
function* reconcileKeys(
  migration: Migration,
  change: SlotChange,
  sealed: number,
  { keys, agreed }: Differences<Compared>,
  budget: RewriteBudget,
): Coroutine<void> {
  const isExtra = (key: ComparedKey): boolean => key.rows.slice(0, sealed).every((row) => row === undefined);
  const different = keys.filter((key) => !isExtra(key));
  checkUnlocked(migration, change, different);
  const written = yield* rewriteAll(migration, change, different, budget);
  yield* removeExtra(migration, change, keys.filter(isExtra)); // M3
  const added = different.map(({ key }, index) => entryDigest(key, written[index] as Version));
  yield* verifyAddedMembers(migration, change, added.reduce(toggle, agreed));
}

/**
 * A transaction may have validated a key without an earlier leader's write that a quorum lacks. The
 * move must not reveal that write under its lock. A transaction that locks the key after the seal
 * reads it after the move.
 * @throws Abort
 */
function checkUnlocked({ epoch }: Migration, change: SlotChange, different: readonly ComparedKey[]): void {
  const slot = epoch.slot(change.slot);
  // Without a quorum, transactions wait for this very move.
  if (epoch.missingQuorum(change.slot, "write")) return;
  const locked = different.filter((compared) => {
    const holder = epoch.queues.holderOf(compared.key);
    if (!(holder instanceof LockedKey) || holder.operation.client === RECOVERY) return false;
    const { version, holders } = newestOf(compared);
    return version[0] < epoch.number && slot.members.filter((id) => !holders.includes(id)).length >= slot.quorum;
  });
  // With a version of this epoch, a key postpones no further attempt, however busy it is.
  for (const { key } of locked) new Rewrite(epoch, slot, key).enter();
  if (locked.length > 0) throw new Abort(`a transaction has locked a key of slot ${change.slot}`);
}

/** Returns the new versions. @throws Abort */
function* rewriteAll(
  migration: Migration,
  change: SlotChange,
  different: readonly ComparedKey[],
  budget: RewriteBudget,
): Coroutine<readonly Version[]> {
  const groups = [...valueGroups(different, newestBytes)];
  for (const { bytes } of groups) budget.need(bytes);
  const written: Version[][] = [];
  for (const { keys, bytes } of groups) {
    const versions = yield* budget.spend(bytes, () => all(keys.map((key) => run(rewrite(migration, change, key)))));
    if (versions.some(isZero))
      throw new Abort(`a key of slot ${change.slot} could not be copied to enough new members`);
    written.push(versions);
  }
  return written.flat();
}

/**
 * Writes the highest value of a key again, under a new version. Returns ZERO if not enough members
 * took it.
 */
function* rewrite(migration: Migration, change: SlotChange, compared: ComparedKey): Coroutine<Version> {
  const { epoch } = migration;
  const { key } = compared;
  const record = yield* readNewest(migration, compared);
  if (!record) return ZERO;
  const version = epoch.nextVersion();
  const { value, operation = "", expiresAt } = record;
  const content = { key, value, operation, origin: originOf(record) };
  const issued = buildWrite(epoch.slot(change.slot), version, content, expiresAt);
  migration.rewrites.push(issued);
  epoch.doubts.rewrites.add(issued);
  epoch.slot(change.slot).inDoubt.add(issued, epoch.doubts.versions.began());
  // Even if this migration is undone: members that did not take it must be compared with the
  // others.
  for (const id of change.kept) epoch.hints.recordMissed(id, change.slot, version);
  const kept = change.kept.filter((id) => epoch.peers.get(id)?.up === true);
  const copy = { ...issued, op: "copy" } as const;
  const write = epoch.fullDisks.withReserve(issued); // or no node could be added to a full cluster
  const requests = [...change.added.map((node) => ({ node, op: copy })), ...kept.map((node) => ({ node, op: write }))];
  const results = yield* askAll(epoch, requests, STEP_TIMEOUT_MS);
  const oks = results.map(({ status }) => status === "ok");
  const complete = oks.slice(0, change.added.length).every(Boolean);
  return complete && oks.filter(Boolean).length >= majority(change.next.length) ? version : ZERO;
}

/**
 * Reads the newest version of a key from one of the nodes that have it. It lists that key, because
 * a new member does not serve reads yet.
 */
function* readNewest({ epoch }: Migration, found: ComparedKey): Coroutine<ReadResult | undefined> {
  const { version, holders } = newestOf(found);
  for (const id of holders) {
    const listing = new Listing([{ ...found.compared, members: [id] }], { prefix: found.key, values: true });
    yield* listing.nextPage(epoch.peers, 1);
    const row = epoch.active() ? listing.keys[0]?.rows[0] : undefined;
    if (!row || row[1] !== found.key || !equal(row[2], version)) continue;
    const [, , , , expiresAt, origin, value = null, operation] = row;
    return { status: "ok", version, value, expiresAt, ...(origin && { origin }), ...(operation && { operation }) };
  }
  return undefined;
}

/** New members have these keys, and no sealed one does. */
function* removeExtra(
  { epoch, stamp }: Migration,
  { slot, added }: SlotChange,
  extra: readonly ComparedKey[],
): Coroutine<void> {
  const keys = extra.map(({ key }) => key);
  for (const id of added) {
    for (let start = 0; start < keys.length; start += PAGE_KEYS_MAX) {
      const op = { op: "remove", slot, stamp, keys: keys.slice(start, start + PAGE_KEYS_MAX) } as const;
      const result = yield* wait(epoch.peers.ask(id, op));
      if (acceptedSlots(result, [slot]).length === 0)
        throw new Abort(`node ${id} could not remove extra keys: ${describeRefusal(result)}`);
    }
  }
}

/** Checks that the new members now have exactly what this digest stands for. @throws Abort */
function* verifyAddedMembers(migration: Migration, { slot, added }: SlotChange, expected: Digest): Coroutine<void> {
  const asked = new PendingDigests(migration);
  for (const id of added) asked.ask(id, [slot]);
  const digests = yield* asked.results(new Set(added));
  if (digests.get(slot)?.every(({ digest }) => digestEqual(digest, expected)) !== true)
    throw new Abort(`slot ${slot}: node ${added.join(" or ")} still differs after it was reconciled`);
}
