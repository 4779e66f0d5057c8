// Knows which versions are older than the grace period of tombstones (N9). From time to time the
// leader takes a sample: everything up to its version was written before its time.
//
// Samples are part of the cluster state. So a store whose leaders are all short-lived, such as an
// `open` in a cron job, still purges. The cluster's time only gives the age of a sample at the
// election. From then on the leader counts its own running time, which no clock can move.

import { type Future, run } from "../coroutine.ts";
import { compare, highest, type Version, ZERO } from "../../../shared/model/record.ts";
import type { Epoch } from "../epoch.ts";

/**
 * A longer gap between two ticks means that this process was suspended. The rest does not count.
 */
const TICK_GAP_MS_MAX = 2_000;
/** Samples within one grace period. Each one costs a comparison of all slots when it is old. */
const SAMPLES_PER_GRACE = 2;

interface Sample {
  readonly version: Version;
  /** Negative for the samples of earlier leaders. */
  readonly atRunMs: number;
}

export class VersionSamples {
  readonly #epoch: Epoch;
  readonly #graceMs: number;
  #runMs = 0;
  #tickedAt: number | undefined;
  /** The oldest first. */
  #samples: Sample[] = [];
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
    const election: Sample = { version: [this.#epoch.number, 0], atRunMs: 0 };
    const old = [election, ...this.#samples].filter((sample) => this.#isOld(sample));
    return old.reduce((newest, { version }) => highest(newest, version), ZERO);
  }

  /** Has to be called often, because it measures time. The cluster's time must be known. */
  tick(): void {
    const { timers, number, latest } = this.#epoch;
    const tickedAt = this.#tickedAt;
    this.#tickedAt = timers.now;
    if (tickedAt === undefined) this.#samples = this.#inherited();
    else this.#runMs += Math.min(TICK_GAP_MS_MAX, timers.now - tickedAt);
    // The first sample is below this leader's cursors, so they outlast the next short run (W4).
    const version: Version = tickedAt === undefined ? [number, 0] : latest;
    const last = this.#samples.at(-1);
    const isRecent = last !== undefined && this.#runMs - last.atRunMs < this.#graceMs / SAMPLES_PER_GRACE;
    if (isRecent || (last && compare(version, last.version) <= 0)) return;
    // Of the samples that are old enough, only the newest is needed.
    const needed = this.#samples.filter((_, place, samples) => !this.#isOld(samples[place + 1]));
    this.#samples = [...needed, { version, atRunMs: this.#runMs }];
    this.#store();
  }

  #isOld(sample: Sample | undefined): boolean {
    return sample !== undefined && this.#runMs - sample.atRunMs >= this.#graceMs;
  }

  /** A sample from the future was taken by a wrong clock, and might never become old. */
  #inherited(): Sample[] {
    const { state, time } = this.#epoch;
    const samples = (state.marks ?? []).map(([version, at]) => ({ version, atRunMs: at - time() }));
    return samples.filter(({ atRunMs }) => atRunMs <= 0);
  }

  /** While etcd is down, a change takes until it is back. An unstored sample delays a purge. */
  #store(): void {
    if (this.#storing?.done === false) return;
    const epoch = this.#epoch;
    const startedAt = epoch.time() - this.#runMs;
    const samples = this.#samples.map(({ version, atRunMs }) => [version, Math.ceil(startedAt + atRunMs)] as const);
    this.#storing = run(epoch.propose((state) => ({ ...state, marks: samples })));
  }
}
