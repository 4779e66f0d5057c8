// Divides the waiting jobs of a busy queue among the processes that work on it.
//
// All processes see the same head of the queue, so their claims would conflict. Instead, each asks
// the leader to reserve its next jobs, a few transactions ahead, and skips those of the others. A
// reservation is only advice: the claim still validates the job's record.
//
// That gives up the exact order, so it only applies while jobs pile up: after a lost claim, and
// while this process and another one both claim in quick succession. If a process stops claiming,
// the others take its jobs when its reservations have expired.

import { RESERVATION_MS, RESERVED_NAMES_MAX } from "../../../limits.ts";
import { monotonicMs } from "../../../process/clock.ts";
import type { HeadCache } from "./head-cache.ts";

/** In a shorter queue, a job that waits for its process could keep another one idle. */
const BACKLOG_MIN = 128;
/** Claims of other processes within `RESERVATION_MS`. Fewer rarely cause a conflict. */
const RIVAL_CLAIMS_MIN = 32;
/** A process that claims less often would sit on its reservations. */
const CLAIM_INTERVAL_MS_MAX = 250;
/**
 * How long reservations apply after a lost claim. On a slow machine, nothing else shows contention.
 */
const CONTENDED_MS = 2_000;
/** How many transactions' worth of jobs to reserve at a time. */
const BATCHES_AHEAD = 4;
/** Names to send for each one that is wanted, because the other processes have some. */
const NAMES_PER_GRANT = 6;

export interface ReservationHost {
  /** @returns the indexes of the granted places. Undefined if the leader cannot be asked */
  reserve(places: readonly string[], count: number): Promise<readonly number[] | undefined>;
  /** Reads the jobs at these places into the cache. */
  prefetch(places: readonly string[]): Promise<void>;
}

interface Reservation {
  isOwn: boolean;
  /** On the monotonic clock */
  readonly untilMs: number;
}

export class JobReservations {
  readonly #waiting: HeadCache;
  readonly #host: ReservationHost;
  /** By place, oldest first. */
  readonly #known = new Map<string, Reservation>();
  #asking: Promise<boolean> | undefined;
  #claimedAtMs = -Infinity;
  #lostAtMs = -Infinity;
  #rivals = { claims: 0, sinceMs: -Infinity, busyUntilMs: -Infinity };

  constructor(waiting: HeadCache, host: ReservationHost) {
    this.#waiting = waiting;
    this.#host = host;
  }

  /** Another process has claimed jobs. */
  rivalClaimed(claims: number): void {
    const nowMs = monotonicMs();
    const rivals = this.#rivals;
    if (nowMs - rivals.sinceMs > RESERVATION_MS) [rivals.claims, rivals.sinceMs] = [0, nowMs];
    rivals.claims += claims;
    if (rivals.claims >= RIVAL_CLAIMS_MIN) rivals.busyUntilMs = nowMs + RESERVATION_MS;
  }

  /** Another process has claimed this job first. */
  lost(place: string): void {
    this.#lostAtMs = monotonicMs();
    if (this.#known.get(place)?.isOwn !== true) return;
    // That process does not ask, so it probably has the following jobs, too. Skip ahead of it.
    for (const reservation of this.#known.values()) reservation.isOwn = false;
  }

  /**
   * The jobs that this process should claim next, with their records in the cache.
   * @param isClaimed Whether the transaction has already claimed a job
   * @returns nothing if reservations do not apply
   */
  async next(count: number, isClaimed: (place: string) => boolean): Promise<readonly string[]> {
    const nowMs = monotonicMs();
    const isBusy = nowMs - this.#claimedAtMs < CLAIM_INTERVAL_MS_MAX && nowMs < this.#rivals.busyUntilMs;
    this.#claimedAtMs = nowMs;
    this.#expire(nowMs);
    const hasLost = nowMs - this.#lostAtMs < CONTENDED_MS;
    if (!(isBusy || hasLost) || this.#waiting.size < BACKLOG_MIN) return [];
    let own = this.#ownAtHead(isClaimed);
    while (own.length === 0 && (await this.#ask(count))) own = this.#ownAtHead(isClaimed);
    if (own.length > 0 && own.length < 2 * count) void this.#ask(count);
    const places = own.slice(0, count);
    await this.#host.prefetch(places);
    return places;
  }

  #expire(nowMs: number): void {
    for (const [place, { untilMs }] of this.#known) {
      if (untilMs > nowMs) return;
      this.#known.delete(place);
    }
  }

  /** This process's jobs, up to the first job without a reservation: it may have a priority. */
  #ownAtHead(isClaimed: (place: string) => boolean): string[] {
    const own: string[] = [];
    for (const place of this.#waiting) {
      const reservation = this.#known.get(place);
      if (reservation?.isOwn === false || isClaimed(place)) continue;
      if (reservation === undefined) break;
      own.push(place);
    }
    return own;
  }

  /** Concurrent callers share the request. @returns false if nothing new is known. Never rejects */
  #ask(count: number): Promise<boolean> {
    return (this.#asking ??= this.#reserve(BATCHES_AHEAD * count).finally(() => (this.#asking = undefined)));
  }

  async #reserve(count: number): Promise<boolean> {
    const most = Math.min(RESERVED_NAMES_MAX, NAMES_PER_GRANT * count);
    const asked: string[] = [];
    for (const place of this.#waiting) if (!this.#known.has(place) && asked.push(place) === most) break;
    const granted = asked.length === 0 ? undefined : await this.#host.reserve(asked, Math.min(count, most));
    if (granted === undefined) return false;
    const untilMs = monotonicMs() + RESERVATION_MS;
    // The leader stops at the last name that it has to grant.
    const decided = granted.length < count ? asked : asked.slice(0, (granted.at(-1) ?? 0) + 1);
    const own = new Set(granted);
    for (const [index, place] of decided.entries()) this.#known.set(place, { isOwn: own.has(index), untilMs });
    // If this fails, the claims read the jobs.
    this.#host.prefetch(decided.filter((_place, index) => own.has(index))).catch(() => {});
    return true;
  }
}
