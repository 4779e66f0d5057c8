// Copies slots to their new members while clients use them (M1). The new members first empty the
// slots. Then they fetch the data from an old member, page by page, and new writes go to them as
// well. Those writes do not count towards a quorum yet.
//
// At the end all members compute the slots' digests. That takes a node some milliseconds for a
// thousand new keys, and would otherwise happen while the slots are held.
//
// Correctness does not depend on this copy: reconcile.ts compares everything again.

import { all, type Coroutine, run, sleep, wait } from "../coroutine.ts";
import { PAGE_KEYS_MAX, PAGE_KEYS_UNDER_LOAD } from "../../../shared/limits.ts";
import type { Cursor, OpResult, PullResult } from "../../../shared/protocol/node-messages.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { Epoch } from "../epoch.ts";
import type { Peer } from "../replicas/peers.ts";
import { hasParts, type Holder } from "../replicas/range-digests.ts";
import { refreshDigests } from "./digests.ts";
import { UNPACED } from "./pace.ts";
import {
  Abort,
  byNode,
  checkTaken,
  describeRefusal,
  isUrgent,
  type Migration,
  nodesOf,
  sendStep,
  type SlotChange,
} from "./steps.ts";

const PULL_TIMEOUT_MS = 5_000;
/** How often a page of a large copy is asked for again, and after which time. */
const PULL_FAILURES_MAX = 20;
const PULL_RETRY_MS = 500;

export interface CopyObserver {
  /** The operation was cancelled. It stops before the next page, or before more slots are held. */
  readonly cancelled: () => boolean;
  readonly copied: (keys: number, bytes: number) => void;
}

/**
 * Before the copy: makes sure that the members which keep a slot really hold it, on disk.
 * @throws Abort if one of them has not confirmed it. It is asked again.
 */
export function checkKeptMembers({ epoch: { peers }, changes }: Migration): void {
  for (const { slot, kept } of changes) {
    for (const id of kept) {
      const peer = peers.get(id);
      if (peer?.confirmed[slot] === 1) continue;
      if (!peer?.up) throw new Abort(`node ${id} does not answer`);
      peers.syncRoles(peer);
      throw new Abort(`node ${id} has not confirmed yet that it holds slot ${slot}`);
    }
  }
}

/** @throws Abort */
export function* precopy(migration: Migration, observer: CopyObserver): Coroutine<void> {
  const { epoch, stamp, changes } = migration;
  const growing = slotsWithNewMembers(changes);
  if (growing.length === 0) return;
  const joining = byNode(growing, ({ added }) => added);
  yield* checkTaken(migration, joining, sendStep(migration, "incoming", joining));
  for (const { slot, added } of growing) epoch.slot(slot).copyTo(added, stamp);
  const failure = yield* runPulls(migration, planPulls(migration, growing), observer);
  const pacer = isUrgent(epoch, changes) ? UNPACED : epoch.pace.on(nodesOf(growing));
  if (failure === undefined) yield* refreshDigests(epoch, { holders: holdersOf(migration), pacer });
  for (const { slot } of growing) epoch.inLongPrecopy.delete(slot);
  if (failure !== undefined) throw new Abort(failure);
}

/**
 * Updates the digests with what clients wrote during `precopy`. It does not pause, because the
 * slots are about to be held.
 */
export function* refreshChangedDigests(migration: Migration): Coroutine<void> {
  const { epoch } = migration;
  if (epoch.throttle.clientsActive) yield* refreshDigests(epoch, { holders: holdersOf(migration), pacer: UNPACED });
}

function slotsWithNewMembers(changes: readonly SlotChange[]): readonly SlotChange[] {
  return changes.filter(({ added }) => added.length > 0);
}

/** All old and new members of the slots that get new members, and the stamp that each has there. */
function holdersOf({ epoch, stamp, changes }: Migration): Map<number, Holder[]> {
  return new Map(
    slotsWithNewMembers(changes).map(({ slot, old, added }) => {
      const own = epoch.slots[slot]?.stamp ?? stamp;
      return [slot, [...old.map((node) => ({ node, stamp: own })), ...added.map((node) => ({ node, stamp }))]];
    }),
  );
}

interface Pull {
  readonly target: NodeId;
  readonly source: NodeId;
  readonly slots: number[];
}

/** The members that are best suited to send a slot: intact, answering, and not slow. */
export function sourcesOf({ peers, timers: { now } }: Epoch, slot: number, members: readonly NodeId[]): NodeId[] {
  const holding = members
    .map((id) => peers.get(id))
    .filter((peer): peer is Peer => peer?.up === true && peer.confirmed[slot] === 1);
  const intact = holding.filter((peer) => !peer.isDamaged(slot));
  // The connection to a frozen process stays open, so that is only seen from its silence.
  const fast = intact.filter((peer) => !peer.isSlowerThan(intact, 1, now));
  return (fast.length > 0 ? fast : holding).map(({ id }) => id);
}

/** Which new member fetches which slots from which old member. */
function planPulls({ epoch }: Migration, growing: readonly SlotChange[]): Pull[] {
  const pulls = new Map<string, Pull>();
  for (const { slot, old, added, source: planned } of growing) {
    if (old.length === 0) continue; // all copies are given up
    const sources = sourcesOf(epoch, slot, old);
    const source = sources.find((id) => id === planned) ?? sources[0];
    if (source === undefined) throw new Abort(`no member of slot ${slot} answers`);
    for (const target of added) {
      const name = `${target} ${source}`;
      const pull = pulls.get(name);
      if (pull) pull.slots.push(slot);
      else pulls.set(name, { target, source, slots: [slot] });
    }
  }
  return [...pulls.values()];
}

/** Returns why the first of them has failed, which stops the others. */
function* runPulls(
  migration: Migration,
  pulls: readonly Pull[],
  { cancelled, copied }: CopyObserver,
): Coroutine<string | undefined> {
  let failure: string | undefined;
  const observer = { cancelled: () => failure !== undefined || cancelled(), copied };
  const running = pulls.map((pull) => run(pullSlots(migration, pull, observer)));
  for (const pull of running) pull.whenDone((text) => (failure ??= text));
  yield* wait(all(running));
  return failure;
}

/** Fetches all pages. Returns why it stopped early. */
function* pullSlots(migration: Migration, pull: Pull, observer: CopyObserver): Coroutine<string | undefined> {
  const { epoch } = migration;
  let after: Cursor | undefined;
  let copied = 0;
  let failures = 0;
  for (;;) {
    if (observer.cancelled()) return "cancelled";
    const page = yield* pullPage(migration, pull, after);
    if (!epoch.active()) return "the leadership ended";
    if (typeof page === "string") {
      // If this is given up, the next attempt begins with the first key.
      if (!hasParts(copied) || failures++ === PULL_FAILURES_MAX) return page;
      yield* wait(sleep(epoch.timers, PULL_RETRY_MS));
      continue;
    }
    failures = 0;
    copied += page.keys;
    observer.copied(page.keys, page.bytes);
    // This takes a while. Members that miss writes meanwhile are repaired now, and not while the
    // slots are held.
    if (hasParts(copied)) for (const slot of pull.slots) epoch.inLongPrecopy.add(slot);
    if (!page.next) return undefined;
    after = page.next;
  }
}

/** Returns why it failed, or the page. */
function* pullPage(
  { epoch, stamp, changes }: Migration,
  { target, source, slots }: Pull,
  after: Cursor | undefined,
): Coroutine<string | PullResult> {
  const pacer = isUrgent(epoch, changes) ? UNPACED : epoch.pace.between(source, target);
  const from = epoch.peers.get(source);
  const to = epoch.peers.get(target);
  if (!from?.up || !to?.up) return `node ${from?.up ? target : source} does not answer`;
  const { id, incarnation, address } = from.member;
  const ask = (): Coroutine<OpResult> => {
    // The digest of a whole large slot would block the node's clients, so it grows page by page.
    if (after) to.ask({ op: "digest", slots: [after.slot], stamps: [stamp] }, PULL_TIMEOUT_MS);
    const op = {
      op: "pull",
      slots,
      stamp,
      source: { id, incarnation, address },
      sourceStamps: slots.map((slot) => epoch.slots[slot]?.stamp ?? stamp),
      limit: pacer.yields ? PAGE_KEYS_UNDER_LOAD : PAGE_KEYS_MAX,
      ...(after && { after }),
    } as const;
    return wait(to.ask(op, PULL_TIMEOUT_MS));
  };
  const result = yield* pacer.run(ask);
  if (result.status === "error")
    return `node ${target} could not copy slots from ${source}: ${describeRefusal(result)}`;
  return result as PullResult;
}
