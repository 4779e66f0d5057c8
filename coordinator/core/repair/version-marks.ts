// Knows which versions are older than the grace period of tombstones (N9). From time to time the
// leader takes a mark: everything up to its version was written before its time.
//
// Marks are part of the cluster state. So a store whose leaders are all short-lived, such as an
// `open` in a cron job, still purges. The cluster's time only gives the age of a mark at the
// election. From then on the leader counts its own running time, which no clock can move.

import { type Future, run } from "../coroutine.ts";
import { compare, highest, type Version, ZERO } from "../../../shared/model/record.ts";
import type { Epoch } from "../epoch.ts";

/**
 * A longer gap between two ticks means that this process was suspended. The rest does not count.
 */
const TICK_GAP_MS_MAX = 2_000;
/** Marks within one grace period. Each one costs a comparison of all slots when it is old. */
const MARKS_PER_GRACE = 2;

interface Mark {
  readonly version: Version;
  /** Negative for the marks of earlier leaders. */
  readonly atRunMs: number;
}

export class VersionMarks {
  readonly #epoch: Epoch;
  readonly #graceMs: number;
  #runMs = 0;
  #tickedAt: number | undefined;
  /** The oldest first. */
  #marks: Mark[] = [];
  #storing: Future<boolean> | undefined;

  /** @param graceMs The age at which a tombstone may be removed. */
  constructor(epoch: Epoch, graceMs: number) {
    this.#epoch = epoch;
    this.#graceMs = graceMs;
  }

  /** How long this leader has been running. */
  get runMs(): number {
    return this.#runMs;
  }

  /** Versions up to this one are older than the grace period. Zero if none certainly is. */
  get expiredUpTo(): Version {
    const election: Mark = { version: [this.#epoch.number, 0], atRunMs: 0 };
    const old = [election, ...this.#marks].filter((mark) => this.#isOld(mark));
    return old.reduce((newest, { version }) => highest(newest, version), ZERO);
  }

  /** Has to be called often, because it measures time. The cluster's time must be known. */
  tick(): void {
    const { timers, number, latest } = this.#epoch;
    const tickedAt = this.#tickedAt;
    this.#tickedAt = timers.now;
    if (tickedAt === undefined) this.#marks = this.#inherited();
    else this.#runMs += Math.min(TICK_GAP_MS_MAX, timers.now - tickedAt);
    // The first mark is below all cursors of this leader, so they outlast the next short run (W4).
    const version: Version = tickedAt === undefined ? [number, 0] : latest;
    const last = this.#marks.at(-1);
    const isRecent = last !== undefined && this.#runMs - last.atRunMs < this.#graceMs / MARKS_PER_GRACE;
    if (isRecent || (last && compare(version, last.version) <= 0)) return;
    // Of the marks that are old enough, only the newest is needed.
    const needed = this.#marks.filter((_, place, marks) => !this.#isOld(marks[place + 1]));
    this.#marks = [...needed, { version, atRunMs: this.#runMs }];
    this.#store();
  }

  #isOld(mark: Mark | undefined): boolean {
    return mark !== undefined && this.#runMs - mark.atRunMs >= this.#graceMs;
  }

  /** A mark from the future was taken by a wrong clock, and might never become old. */
  #inherited(): Mark[] {
    const { state, time } = this.#epoch;
    const marks = (state.marks ?? []).map(([version, at]) => ({ version, atRunMs: at - time() }));
    return marks.filter(({ atRunMs }) => atRunMs <= 0);
  }

  /** While etcd is down, a change takes until it is back. A mark that is not stored delays a purge. */
  #store(): void {
    if (this.#storing?.done === false) return;
    const epoch = this.#epoch;
    const startedAt = epoch.time() - this.#runMs;
    const marks = this.#marks.map(({ version, atRunMs }) => [version, Math.ceil(startedAt + atRunMs)] as const);
    this.#storing = run(epoch.propose((state) => ({ ...state, marks })));
  }
}
