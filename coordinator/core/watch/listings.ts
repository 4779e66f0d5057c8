// Lets a catch-up delay the purge of the tombstones that it still needs (W14). Otherwise one that
// outlasts their grace period would begin again at its end, for ever (W4).
//
// Tombstones take disk space, so that has three bounds: the listing makes progress, no disk is
// full, and the delay has a limit. The limit counts for the tombstones, and not for each listing,
// so listings that overlap or resume cannot extend it.
import { KvError } from "../../../shared/errors.ts";
import { APP_PURGE_DELAY_MS_MAX, PURGE_DELAY_MS_MAX } from "../../../shared/limits.ts";
import { compare, type Version } from "../../../shared/model/record.ts";
import type { PurgeDelay } from "../../../shared/protocol/answers/status.ts";
import type { Leader } from "../leader.ts";
import type { Watcher } from "./outlet.ts";
import { canResume } from "./timelines.ts";

/** All catch-ups of a watcher, until it is live. */
interface Listing {
  readonly firstBegunAt: Version;
  progressedAt: number;
  /** Why a one-off backup could not delay a purge, if a second attempt could not either. */
  failure?: KvError;
}

export class Listings {
  readonly #leader: Leader;
  readonly #listings = new Map<Watcher, Listing>();

  constructor(leader: Leader) {
    this.#leader = leader;
  }

  /** Their catch-up has begun, or has come further. */
  progressed(watchers: Iterable<Watcher>): void {
    const { now } = this.#leader.epoch.timers;
    for (const watcher of watchers) {
      const listing = this.#listings.get(watcher);
      if (listing) listing.progressedAt = now;
      else this.#listings.set(watcher, { firstBegunAt: watcher.begunAt, progressedAt: now });
    }
  }

  /** It is live, or has ended. */
  delete(watcher: Watcher): void {
    this.#listings.delete(watcher);
  }

  /**
   * The listing for which the tombstones up to this version have to stay, if there is one.
   * @param delayedMs For how long they have been old enough.
   */
  delayOf(upTo: Version, delayedMs: number): PurgeDelay | undefined {
    const { epoch, antiEntropy, state } = this.#leader;
    const isDiskFull = state.members.some(({ id }) => epoch.fullDisks.has(id));
    for (const [watcher, listing] of this.#listings) {
      const since = neededSince(watcher);
      const isStalled = epoch.timers.now - listing.progressedAt > antiEntropy.tombstoneGc.graceMs;
      if (isStalled || compare(since, upTo) >= 0 || !canResume(this.#leader, since)) continue;
      const limitMs = watcher.outlet.app === undefined ? PURGE_DELAY_MS_MAX : APP_PURGE_DELAY_MS_MAX;
      if (!isDiskFull && delayedMs < limitMs) return { by: nameOf(watcher), delayedMs: Math.round(delayedMs), limitMs };
      // If only its cursor is too old, a full backup may still be quick enough.
      if (watcher.outlet.isOneOff && compare(listing.firstBegunAt, upTo) < 0)
        listing.failure ??= isDiskFull ? purgedForSpace() : tookTooLong();
    }
    return undefined;
  }

  /** The one-off backups that a purge has overtaken for good, each with the cause. */
  *failures(): Iterable<readonly [Watcher, KvError]> {
    for (const [watcher, { failure }] of this.#listings)
      if (failure && !canResume(this.#leader, neededSince(watcher))) yield [watcher, failure];
  }
}

/** A listing of all keys needs the deletes since its start, in case changes are dropped (W10). */
function neededSince({ since, begunAt }: Watcher): Version {
  return since ?? begunAt;
}

function nameOf({ outlet: { isOneOff, follower, app }, prefix }: Watcher): string {
  if (isOneOff) return "a backup";
  if (follower !== undefined) return `the follower ${follower}`;
  const keys = prefix === "" ? "all keys" : JSON.stringify(prefix);
  return app === undefined ? `a watch of ${keys}` : `a watch of ${keys} by the application ${app}`;
}

function purgedForSpace(): KvError {
  const cause = "a disk of the store is nearly full, so it has purged deletes that this backup needs";
  return new KvError("DISK_FULL", `${cause}; free some space there, and run it again`, { final: true });
}

function tookTooLong(): KvError {
  const cause = `the backup has taken over ${PURGE_DELAY_MS_MAX / 3_600_000} hours, and deletes that it needs are purged`;
  return new KvError("OVERLOADED", `${cause}; run it nearer to the store, or onto a faster disk`, { final: true });
}
