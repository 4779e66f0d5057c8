// The cluster's time (E2 in docs/internals/protocol-rules.md), and the backend's only source of the
// date. Locks, delays, deduplication, rate limits and retention read it: as `tx.nowMs` in a
// mutation, and as `queue.clock.nowMs()` elsewhere. Every stored time is by this clock.
//
// A read of an expiring key has the expiry and the remaining TTL, so their difference is a sample
// of the cluster's time. Between samples, the monotonic clock advances it. BullMQ itself uses the
// local wall clock, so times are converted where they enter and leave the backend.
//
// A test moves this clock in one of two ways. While `Date` is faked, it alone is the time.
// Otherwise, what `advanceClock` has added to the cluster's time is added here, too.

import { applicationClockMs, monotonicMs } from "../../../process/clock.ts";
import { clearTimeout, setTimeout } from "../../../process/timers.ts";
import type { Entry } from "../../../client/values/entry.ts";
import { testClockOf } from "../../../client/requests/test-clock.ts";
import type { Connection } from "./connection.ts";

/** A wall clock this close to the cluster's time is used as it is, so conversions are exact. */
const TOLERANCE_MS = 1_000;
const SAMPLE_EVERY_MS = 10_000;
/** A fake `Date` comes and moves without notice, so a waiter polls for it. */
const POLL_MS = 500;
const FAKE_POLL_MS = 5;

/** The clock with the latest sample in this process. */
let latest: Clock | undefined;
let lastMicros = 0;

export class Clock {
  readonly #connection: Pick<Connection, "client">;
  /** The cluster's time at which the monotonic clock was 0. Undefined before the first sample. */
  #originMs: number | undefined;
  /** The same for the local wall clock. It moves if that clock is set, or the machine sleeps. */
  #localOriginMs = applicationClockMs() - monotonicMs();
  #hasMoved = false;
  #nextSampleAtMs = 0;

  constructor(connection: Pick<Connection, "client">) {
    this.#connection = connection;
  }

  /** In ms since 1970 */
  nowMs(): number {
    return this.unadvancedMs() + advancedMsOf(this.#connection.client);
  }

  /** The time without a test's `advanceClock`, which all clusters of a process have in common */
  unadvancedMs(): number {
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
    const skewMs = this.unadvancedMs() - applicationClockMs();
    // The wall clock may tick between the two readings.
    return (Math.abs(skewMs) < TOLERANCE_MS / 2 ? 0 : skewMs) + advancedMsOf(this.#connection.client);
  }

  /**
   * Calls back when the delay has passed, by this clock or in real time.
   * @returns a function that cancels it, and that the callback must call, too
   */
  after(delayMs: number, callback: () => void): () => void {
    const [dueAtMs, deadlineAtMs] = [this.nowMs() + delayMs, monotonicMs() + delayMs];
    const checkIn = (ms: number): NodeJS.Timeout => setTimeout(check, Math.min(ms, isFaked() ? FAKE_POLL_MS : POLL_MS));
    const check = (): void => {
      clearTimeout(timer);
      const leftMs = Math.min(dueAtMs - this.nowMs(), deadlineAtMs - monotonicMs());
      if (leftMs < 1) callback();
      else timer = checkIn(leftMs);
    };
    let timer = checkIn(Math.max(1, delayMs));
    const listeners = testClockOf(this.#connection.client)?.listeners.add(check);
    return () => {
      clearTimeout(timer);
      listeners?.delete(check);
    };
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
   * @param read Reads an expiring key
   * @returns false if the key is missing
   */
  async sample(read: () => Promise<Entry | undefined>): Promise<boolean> {
    const advancedMs = testClockOf(this.#connection.client)?.advancedMs;
    const askedAtMs = monotonicMs();
    const entry = await read();
    if (entry === undefined) return false;
    // Otherwise it is unknown whether the read came before the advance.
    if (testClockOf(this.#connection.client)?.advancedMs === advancedMs) this.#record(entry, askedAtMs, advancedMs);
    return true;
  }

  #record({ expiresAt, ttlMs }: Entry, askedAtMs: number, advancedMs = 0): void {
    if (expiresAt === undefined || ttlMs === undefined) return;
    const nowMs = monotonicMs();
    const readAtMs = expiresAt.getTime() - ttlMs - advancedMs;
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
  if (latest === undefined && clock.unadvancedMs() < applicationClockMs() - TOLERANCE_MS / 2) lastMicros = 0;
  latest = clock;
}

/** The fake timers of Jest, Vitest, Sinon and `node:test` mark `Date`. A test then sets the time. */
function isFaked(): boolean {
  return "isFake" in Date || "isMock" in Date;
}

/** What a test's `advanceClock` adds to the time of this client's jobs. */
export function advancedMsOf(client: object | undefined): number {
  const advancedMs = testClockOf(client)?.advancedMs ?? 0;
  return advancedMs > 0 && isFaked() ? 0 : advancedMs;
}

/** The time for code that has no client. It is the local time until a client has a sample. */
export function processNowMs(): number {
  return latest?.unadvancedMs() ?? applicationClockMs();
}

/** Microseconds since 1970, strictly increasing from the first sample on. */
export function nextMicros(): number {
  lastMicros = Math.max(lastMicros + 1, processNowMs() * 1_000);
  return lastMicros;
}
