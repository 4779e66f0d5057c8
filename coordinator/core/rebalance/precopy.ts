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
import { hasParts, type Holder } from "../replicas/range-digests.ts";
import { refreshDigests } from "./digests.ts";
import { Abort, byNode, checkTaken, describeRefusal, type Migration, sendStep, type SlotChange } from "./steps.ts";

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
  const pulls = planPulls(migration, growing);
  const helpers = pulls.slice(1).map(() => run(runPulls(migration, pulls, { ...observer, helping: true })));
  const failures = [yield* runPulls(migration, pulls, { ...observer, helping: false }), ...(yield* wait(all(helpers)))];
  const failure = failures.find((text) => text !== undefined);
  if (failure !== undefined) throw new Abort(failure);
  yield* refreshDigests(epoch, { holders: holdersOf(migration), throttle: epoch.throttle });
}

/**
 * Updates the digests with what clients wrote during `precopy`. It does not pause, because the
 * slots are about to be held.
 */
export function* refreshChangedDigests(migration: Migration): Coroutine<void> {
  const { epoch } = migration;
  if (epoch.throttle.clientsActive)
    yield* refreshDigests(epoch, { holders: holdersOf(migration), throttle: undefined });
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

/** Which new member fetches which slots from which old member. */
function planPulls({ epoch }: Migration, growing: readonly SlotChange[]): Pull[] {
  const pulls = new Map<string, Pull>();
  for (const { slot, old, added } of growing) {
    if (old.length === 0) continue; // all copies are given up
    const holding = old.filter((id) => epoch.peers.get(id)?.up && epoch.peers.get(id)?.confirmed[slot] === 1);
    // The connection to a frozen process stays open. So prefer a member that has answered recently.
    const intact = epoch.peers.intactIn(slot, holding);
    const source = intact.find((id) => !epoch.peers.get(id)?.suspect(epoch.timers.now)) ?? intact[0] ?? holding[0];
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

/**
 * Runs one pull after the other. Returns why one failed. Helpers run pulls in parallel and stop
 * when clients become active.
 */
function* runPulls(
  migration: Migration,
  pulls: Pull[],
  observer: CopyObserver & { readonly helping: boolean },
): Coroutine<string | undefined> {
  while (!observer.helping || !migration.epoch.throttle.clientsActive) {
    const pull = pulls.shift();
    if (!pull) return undefined;
    const failure = yield* pullSlots(migration, pull, observer);
    if (failure !== undefined) return failure;
  }
  return undefined;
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
  { epoch, stamp }: Migration,
  { target, source, slots }: Pull,
  after: Cursor | undefined,
): Coroutine<string | PullResult> {
  const { throttle } = epoch;
  const from = epoch.peers.get(source);
  const to = epoch.peers.get(target);
  if (!from?.up || !to?.up) return `node ${from?.up ? target : source} does not answer`;
  const { id, incarnation, address } = from.member;
  const ask = (): Coroutine<OpResult> => {
    const op = {
      op: "pull",
      slots,
      stamp,
      source: { id, incarnation, address },
      sourceStamps: slots.map((slot) => epoch.slots[slot]?.stamp ?? stamp),
      limit: throttle.clientsActive ? PAGE_KEYS_UNDER_LOAD : PAGE_KEYS_MAX,
      ...(after && { after }),
    } as const;
    return wait(to.ask(op, PULL_TIMEOUT_MS));
  };
  const result = yield* throttle.run(ask);
  if (result.status === "error")
    return `node ${target} could not copy slots from ${source}: ${describeRefusal(result)}`;
  return result as PullResult;
}
