// Decides which slots `usage` reads, and estimates the size of each folder from them.
//
// Keys are hashed to slots, so any slots are a random sample, unless they hold large values or a
// large partition. The nodes know the size of each slot, so those outliers are found first, and
// read completely. The ordinary slots follow in rounds. A large folder is skipped from the round on
// in which its estimate is precise. Small folders are read in every slot, so they stay exact.
//
// If the folders are too many for that, reading ends early, and only precise ones are listed.

import { USAGE_EXACT_WORK, USAGE_FOLDERS_MAX, USAGE_WORK_MAX } from "../../../shared/limits.ts";
import { largestFirst, type MeasureResult, type SizeRow, workOf } from "../../../shared/protocol/usage-messages.ts";
import type { Size, UsageEntry } from "../../../shared/protocol/answers/usage.ts";

const ROUND_SLOTS = 32;
/** Fewer rounds say too little about the variance. */
const ROUNDS_MIN = 8;
/** Standard errors, as a share of the estimate: to skip a folder, and to list it. */
const SKIPPED_ERROR_MAX = 0.015;
const LISTED_ERROR_MAX = 0.03;
/** The share of a folder that may hide in unread slots, or may have been evicted. */
const UNSEEN_SHARE_MAX = 0.05;
/** A slot is an outlier this many times as far above the median as the upper quartile: about 4σ. */
const OUTLIER_DISTANCE = 6;

const UNITS = ["keys", "bytes"] as const;

/** The keys or the bytes of one folder. */
class Sum {
  inOutliers = 0;
  inRound = 0;
  /** In the rounds that have ended, and the squares of each round's sum. */
  sampled = 0;
  squares = 0;

  endRound(): void {
    this.sampled += this.inRound;
    this.squares += this.inRound ** 2;
    this.inRound = 0;
  }

  add(other: Sum): void {
    this.inOutliers += other.inOutliers;
    this.sampled += other.sampled + other.inRound;
  }

  /**
   * Not rounded: the errors of many folders with a single key would add up.
   * @param share Of the ordinary slots, which were read.
   */
  estimate(share: number): number {
    return this.inOutliers + this.sampled / share;
  }

  standardError(share: number, rounds: number): number {
    const variance = Math.max(0, this.squares - this.sampled ** 2 / rounds) / (rounds - 1);
    return Math.sqrt(variance * rounds * (1 - share)) / share;
  }
}

class Tally {
  readonly name: string;
  readonly keys = new Sum();
  readonly bytes = new Sum();
  /** Set once it is skipped: the share of the ordinary slots that it was read in. */
  share: number | undefined;
  /** How many of its bytes may have been evicted earlier. */
  readonly evictedMax: number;

  constructor(name: string, evictedMax: number) {
    this.name = name;
    this.evictedMax = evictedMax;
  }

  get bytesSeen(): number {
    return this.bytes.inOutliers + this.bytes.sampled + this.bytes.inRound;
  }
}

export interface Round {
  /** Without the empty ones. */
  readonly slots: readonly number[];
  /** Folders that need not be read. */
  readonly skipped: readonly string[];
}

export interface Measured extends Size {
  readonly exact: boolean;
}

export class Estimate {
  readonly #sizes: readonly Size[];
  readonly #limit: number;
  readonly #outliers: number[] = [];
  readonly #ordinary: number[] = [];
  /** How much the ordinary slots differ. No more than that can hide in one. */
  readonly #spread = { keys: 0, bytes: 0 };
  readonly #folders = new Map<string, Tally>();
  /** Keys without a folder, and evicted folders. */
  readonly #rest = new Tally("", 0);
  /** The folders that this round of ordinary slots has met. */
  #met: Tally[] = [];
  readonly #skipped: string[] = [];
  #largest: SizeRow[] = [];
  #evictedMax = 0;
  /** Rounds of ordinary slots that have ended. -1 while the outliers are read. */
  #rounds = -1;
  #work = 0;

  /**
   * @param sizes Of each slot, with all its keys.
   * @param limit How many entries are wanted.
   */
  constructor(sizes: readonly Size[], limit: number) {
    this.#sizes = sizes;
    this.#limit = limit;
    const isSmall = sizes.reduce((sum, { keys, bytes }) => sum + workOf(keys, bytes), 0) <= USAGE_EXACT_WORK;
    const [keysMax, bytesMax] = [ordinaryMax(sizes, "keys"), ordinaryMax(sizes, "bytes")];
    for (const [slot, { keys, bytes }] of sizes.entries())
      (isSmall || keys > keysMax || bytes > bytesMax ? this.#outliers : this.#ordinary).push(slot);
    for (const unit of UNITS) {
      const values = this.#ordinary.map((slot) => (sizes[slot] as Size)[unit]);
      this.#spread[unit] = Math.max(...values) - Math.min(...values);
    }
  }

  /**
   * What to read next. Pass all its pages to `add`, and then call `endRound`.
   * @param isLate Whether to end as soon as there is an estimate.
   */
  nextRound(isLate: boolean): Round | undefined {
    const start = this.#rounds * ROUND_SLOTS;
    const isEnough = this.#rounds >= ROUNDS_MIN && (isLate || this.#work >= USAGE_WORK_MAX);
    if (isEnough || start >= this.#ordinary.length) return undefined;
    const slots = this.#rounds < 0 ? this.#outliers : this.#ordinary.slice(start, start + ROUND_SLOTS);
    return { slots: slots.filter((slot) => this.#sizes[slot]?.keys !== 0), skipped: [...this.#skipped] };
  }

  add({ folders, largest, rest }: MeasureResult): void {
    for (const [name, keys, bytes] of folders) this.#addTo(this.#tallyOf(name), keys, bytes);
    for (const [, keys, bytes] of largest) this.#addTo(this.#rest, keys, bytes);
    this.#addTo(this.#rest, ...rest);
    if (largest.length > 0) this.#largest = [...this.#largest, ...largest].sort(largestFirst).slice(0, this.#limit);
    if (this.#folders.size > USAGE_FOLDERS_MAX) this.#evict();
  }

  #tallyOf(folder: string): Tally {
    const known = this.#folders.get(folder);
    if (known) return known;
    const tally = new Tally(folder, this.#evictedMax);
    this.#folders.set(folder, tally);
    return tally;
  }

  #addTo(tally: Tally, keys: number, bytes: number): void {
    if (this.#rounds < 0) {
      tally.keys.inOutliers += keys;
      tally.bytes.inOutliers += bytes;
      return;
    }
    if (tally.keys.inRound === 0 && tally !== this.#rest) this.#met.push(tally);
    tally.keys.inRound += keys;
    tally.bytes.inRound += bytes;
    this.#work += workOf(keys, bytes);
  }

  /** Lossy counting: the smaller half of the folders goes to the rest. */
  #evict(): void {
    const tallies = [...this.#folders.values()];
    const median = new Float64Array(tallies.map(({ bytesSeen }) => bytesSeen)).sort()[tallies.length >> 1] as number;
    this.#folders.clear();
    for (const tally of tallies) {
      if (tally.bytesSeen > median || tally.share !== undefined) this.#folders.set(tally.name, tally);
      else {
        this.#rest.keys.add(tally.keys);
        this.#rest.bytes.add(tally.bytes);
      }
    }
    this.#met = this.#met.filter(({ name }) => this.#folders.has(name));
    this.#evictedMax += median;
  }

  endRound(): void {
    this.#rounds++;
    const share = this.#share;
    const met = this.#met.splice(0);
    for (const tally of [this.#rest, ...met]) {
      tally.keys.endRound();
      tally.bytes.endRound();
    }
    if (this.#rounds < ROUNDS_MIN || share === 1) return;
    for (const tally of met) {
      if (!this.#isSettled(tally)) continue;
      tally.share = share;
      this.#skipped.push(tally.name);
    }
  }

  /** The share of the ordinary slots that was read. */
  get #share(): number {
    const read = this.#rounds * ROUND_SLOTS;
    return read >= this.#ordinary.length ? 1 : read / this.#ordinary.length;
  }

  #isSettled(tally: Tally): boolean {
    if (workOf(tally.keys.sampled, tally.bytes.sampled) < USAGE_EXACT_WORK) return false;
    // The variance says nothing about rare large values that no round has met. By the rule of
    // three, the unread slots have up to this many.
    const unseen = (3 * (1 - this.#share)) / this.#share;
    const mayHide = UNITS.some(
      (unit) => unseen * this.#spread[unit] > UNSEEN_SHARE_MAX * tally[unit].estimate(this.#share),
    );
    return !mayHide && this.#isPrecise(tally, SKIPPED_ERROR_MAX);
  }

  #isPrecise(tally: Tally, errorMax: number): boolean {
    const share = this.#share;
    return UNITS.every(
      (unit) => tally[unit].standardError(share, this.#rounds) <= errorMax * tally[unit].estimate(share),
    );
  }

  // The result, after the last round.

  /** False if some folders or large keys may be missing from the entries. */
  get hasSeenAll(): boolean {
    return this.#share === 1 && this.#evictedMax === 0;
  }

  get total(): Measured {
    const total = { keys: 0, bytes: 0, exact: this.hasSeenAll && this.#skipped.length === 0 };
    for (const tally of [this.#rest, ...this.#folders.values()])
      for (const unit of UNITS) total[unit] += tally[unit].estimate(tally.share ?? this.#share);
    return rounded(total);
  }

  /** Undefined if it is not known precisely enough. */
  folder(name: string): Measured | undefined {
    const tally = this.#folders.get(name);
    if (!tally) return this.hasSeenAll ? { keys: 0, bytes: 0, exact: true } : undefined;
    const share = tally.share ?? this.#share;
    const isPrecise = tally.share !== undefined || share === 1 || this.#isPrecise(tally, LISTED_ERROR_MAX);
    if (!isPrecise || tally.evictedMax > UNSEEN_SHARE_MAX * tally.bytesSeen) return undefined;
    const exact = share === 1 && tally.evictedMax === 0;
    return rounded({ keys: tally.keys.estimate(share), bytes: tally.bytes.estimate(share), exact });
  }

  /** The largest first. */
  get entries(): UsageEntry[] {
    const folders = [...this.#folders.keys()].flatMap((name): SizeRow[] => {
      const size = this.folder(name);
      return size ? [[name, size.keys, size.bytes]] : [];
    });
    return [...folders, ...this.#largest]
      .sort(largestFirst)
      .slice(0, this.#limit)
      .map(([name, keys, bytes]) => ({ name, folder: this.#folders.has(name), keys, bytes }));
  }
}

function rounded({ keys, bytes, exact }: Measured): Measured {
  return { keys: Math.round(keys), bytes: Math.round(bytes), exact };
}

function ordinaryMax(sizes: readonly Size[], unit: keyof Size): number {
  const sorted = Float64Array.from(sizes, (size) => size[unit]).sort();
  const median = sorted[sorted.length >> 1] as number;
  const upperQuartile = sorted[(3 * sorted.length) >> 2] as number;
  return median + OUTLIER_DISTANCE * (upperQuartile - median);
}
