// The cluster's time (E2 in docs/protocol.md), and the backend's only source of the time of day.
// Locks, delays, deduplication, rate limits and retention read it: as `tx.nowMs` in a mutation, and
// as `queue.clock.nowMs()` elsewhere. Every stored time is by this clock.
//
// A read of an expiring key has the expiry and the remaining TTL, so their difference is a sample
// of the cluster's time. Between samples, the monotonic clock advances it. BullMQ itself uses the
// local wall clock, so times are converted where they enter and leave the backend.

import { applicationClockMs, monotonicMs } from "../../../../process/clock.ts";
import type { Entry } from "../../../entry.ts";

/** A wall clock this close to the cluster's time is used as it is, so conversions are exact. */
const TOLERANCE_MS = 1_000;
const SAMPLE_EVERY_MS = 10_000;
/** A fake `Date` moves without notice, so it is polled. */
const FAKE_POLL_MS = 5;

/** The clock with the latest sample in this process. */
let latest: Clock | undefined;
let lastMicros = 0;

export class Clock {
  /** The cluster's time at which the monotonic clock was 0. Undefined before the first sample. */
  #originMs: number | undefined;
  /** The same for the local wall clock. It moves if that clock is set, or the machine sleeps. */
  #localOriginMs = applicationClockMs() - monotonicMs();
  #hasMoved = false;
  #nextSampleAtMs = 0;

  /** In ms since 1970 */
  nowMs(): number {
    const localMs = applicationClockMs();
    if (this.#originMs === undefined || isFaked()) return localMs;
    const clusterMs = Math.floor(this.#originMs + monotonicMs());
    return Math.abs(clusterMs - localMs) <= TOLERANCE_MS ? localMs : clusterMs;
  }

  /** Converts a time of the local wall clock to the cluster's. */
  fromLocal(localMs: number): number {
    return localMs + this.#aheadMs();
  }

  toLocal(clusterMs: number): number {
    return clusterMs - this.#aheadMs();
  }

  #aheadMs(): number {
    const aheadMs = this.nowMs() - applicationClockMs();
    // The wall clock may tick between the two readings.
    return Math.abs(aheadMs) < TOLERANCE_MS / 2 ? 0 : aheadMs;
  }

  /** How long a waiter may sleep before it reads this clock again */
  get sleepMsMax(): number {
    return isFaked() ? FAKE_POLL_MS : SAMPLE_EVERY_MS;
  }

  get needsSample(): boolean {
    return !isFaked() && (monotonicMs() >= this.#nextSampleAtMs || this.#hasMovedSinceSample());
  }

  /** Whether the local clock has ever jumped. A local time may then be from before the jump. */
  get hasLocalJumped(): boolean {
    return !isFaked() && (this.#hasMoved || this.#hasMovedSinceSample());
  }

  #hasMovedSinceSample(): boolean {
    return Math.abs(applicationClockMs() - monotonicMs() - this.#localOriginMs) > TOLERANCE_MS;
  }

  /**
   * The key was read at some point of the round trip, which bounds the cluster's time. The clock
   * moves only as far as these bounds require, so a slow read does not spoil an exact estimate.
   * @param askedAtMs When the read began, on the monotonic clock
   */
  sample({ expiresAt, ttlMs }: Entry, askedAtMs: number): void {
    if (expiresAt === undefined || ttlMs === undefined) return;
    const nowMs = monotonicMs();
    const readAtMs = expiresAt.getTime() - ttlMs;
    this.#hasMoved ||= this.#hasMovedSinceSample();
    this.#localOriginMs = applicationClockMs() - nowMs;
    const estimateMs = this.#originMs ?? this.#localOriginMs;
    this.#originMs = Math.min(Math.max(estimateMs, readAtMs - nowMs), readAtMs - askedAtMs);
    this.#nextSampleAtMs = nowMs + (nowMs - askedAtMs > TOLERANCE_MS ? TOLERANCE_MS : SAMPLE_EVERY_MS);
    adopt(this);
  }
}

function adopt(clock: Clock): void {
  // Up to the first sample, the sequence followed the local clock, which may be far ahead.
  if (latest === undefined && clock.fromLocal(0) < 0) lastMicros = 0;
  latest = clock;
}

/** The fake timers of Jest, Vitest, Sinon and `node:test` mark `Date`. A test then sets the time. */
function isFaked(): boolean {
  return "isFake" in Date || "isMock" in Date;
}

/** The time for code that has no client. It is the local time until a client has a sample. */
export function processNowMs(): number {
  return latest?.nowMs() ?? applicationClockMs();
}

/** Microseconds since 1970, strictly increasing from the first sample on. */
export function nextMicros(): number {
  lastMicros = Math.max(lastMicros + 1, processNowMs() * 1_000);
  return lastMicros;
}
