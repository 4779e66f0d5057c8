// W14: a catch-up delays a purge only within all of its bounds, and each of them ends the delay alone.
import { expect, test } from "vitest";
import type { Leader } from "../../../../coordinator/core/leader.ts";
import { Listings } from "../../../../coordinator/core/watch/listings.ts";
import type { Watcher } from "../../../../coordinator/core/watch/outlet.ts";
import { APP_PURGE_DELAY_MS_MAX, PURGE_DELAY_MS_MAX } from "../../../../shared/limits.ts";

const GRACE_MS = 1_000;
const USUAL = { since: 5, purged: 0, idleMs: 0, delayedMs: 0, full: "", app: undefined as string | undefined };

test.each<[Partial<typeof USUAL>, boolean, string?]>([
  [{}, true],
  [{ since: 8 }, true],
  [{ since: 9 }, false],
  [{ purged: 5 }, true],
  [{ purged: 6 }, false],
  [{ idleMs: GRACE_MS }, true],
  [{ idleMs: GRACE_MS + 1 }, false],
  [{ delayedMs: PURGE_DELAY_MS_MAX - 1 }, true],
  [{ delayedMs: PURGE_DELAY_MS_MAX }, false, "OVERLOADED"],
  [{ delayedMs: APP_PURGE_DELAY_MS_MAX - 1, app: "shop" }, true],
  [{ delayedMs: APP_PURGE_DELAY_MS_MAX, app: "shop" }, false, "OVERLOADED"],
  [{ full: "B" }, false, "DISK_FULL"],
])("with %j, a backup delays the purge up to 1.9: %s", (change, delays, failure) => {
  const { since, purged, idleMs, delayedMs, full, app } = { ...USUAL, ...change };
  const timers = { now: 0 };
  const state = { members: [{ id: "A" }, { id: "B" }], purged: [1, purged] };
  const epoch = { timers, fullDisks: { has: (id: string) => id === full } };
  const listings = new Listings({
    epoch,
    state,
    antiEntropy: { tombstoneGc: { graceMs: GRACE_MS } },
  } as unknown as Leader);
  const watcher = { begunAt: [1, since], outlet: { isOneOff: true, app } } as unknown as Watcher;
  for (timers.now of [0, 5 * GRACE_MS]) listings.progressed([watcher]);
  timers.now += idleMs;
  expect(listings.delayOf([1, 9], delayedMs) !== undefined).toBe(delays);
  expect([...listings.failures()], "before the purge").toEqual([]);
  state.purged = [1, 9];
  expect([...listings.failures()][0]?.[1].code).toBe(failure);
});
