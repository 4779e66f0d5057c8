// A log-linear latency histogram, which computes percentiles in constant memory. Each power of two
// has 16 buckets, so a percentile is at most 6 % off.

/** Buckets for each doubling, as a power of two. */
const SUB_BITS = 4;
const SUB_BUCKETS = 2 ** SUB_BITS;
/** Longer durations count as this one: 35 minutes. */
const MICROSECONDS_MAX = 2 ** 31 - 1;
const BUCKETS = (31 - SUB_BITS + 1) * SUB_BUCKETS;

/**
 * The buckets for Prometheus, in ms: from 0.128 ms to 67 s, each twice as long as the one before.
 * The counts are exact at these bounds.
 */
const BOUNDS_MS: readonly number[] = Array.from({ length: 20 }, (_, index) => (128 * 2 ** index) / 1_000);

/** A histogram in the form that Prometheus needs. */
export interface HistogramSnapshot {
  readonly count: number;
  readonly sumSeconds: number;
  /** Cumulative counts, in ascending order of bounds. */
  readonly buckets: readonly { readonly upToSeconds: number; readonly count: number }[];
}

export class LatencyHistogram {
  readonly #counts = new Float64Array(BUCKETS);
  #count = 0;
  #sumMs = 0;
  #maxMs = 0;

  get count(): number {
    return this.#count;
  }

  get sumMs(): number {
    return this.#sumMs;
  }

  get maxMs(): number {
    return this.#maxMs;
  }

  /** @param durationMs At least 0. May be a fraction. */
  record(durationMs: number): void {
    const index = bucketOf(Math.min(durationMs * 1_000, MICROSECONDS_MAX));
    this.#counts[index] = (this.#counts[index] ?? 0) + 1;
    this.#count++;
    this.#sumMs += durationMs;
    if (durationMs > this.#maxMs) this.#maxMs = durationMs;
  }

  add(other: LatencyHistogram): void {
    other.#counts.forEach((count, index) => {
      this.#counts[index] = (this.#counts[index] ?? 0) + count;
    });
    this.#count += other.#count;
    this.#sumMs += other.#sumMs;
    this.#maxMs = Math.max(this.#maxMs, other.#maxMs);
  }

  /**
   * The duration in ms that this share did not exceed. 0 if nothing was counted.
   * @param share 0 to 1: 0.99 for p99.
   */
  quantile(share: number): number {
    const wanted = Math.max(1, Math.ceil(share * this.#count));
    let seen = 0;
    for (let index = 0; index < BUCKETS; index++) {
      seen += this.#counts[index] ?? 0;
      if (seen >= wanted) return Math.min(upperMs(index), this.#maxMs);
    }
    return this.#maxMs;
  }

  counted(): HistogramSnapshot {
    let index = 0;
    let seen = 0;
    const buckets = BOUNDS_MS.map((boundMs) => {
      for (; index < BUCKETS && upperMs(index) <= boundMs; index++) seen += this.#counts[index] ?? 0;
      return { upToSeconds: boundMs / 1_000, count: seen };
    });
    return { count: this.#count, sumSeconds: this.#sumMs / 1_000, buckets };
  }
}

/** Buckets 0 to 15 are one microsecond each. After that, each doubling has 16. */
function bucketOf(microseconds: number): number {
  const whole = microseconds | 0;
  if (whole < SUB_BUCKETS) return whole;
  const doubling = 31 - Math.clz32(whole) - SUB_BITS;
  return (doubling + 1) * SUB_BUCKETS + ((whole >> doubling) - SUB_BUCKETS);
}

function upperMs(index: number): number {
  const doubling = Math.max(0, Math.floor(index / SUB_BUCKETS) - 1);
  const sub = index - doubling * SUB_BUCKETS;
  return ((sub + 1) * 2 ** doubling) / 1_000;
}
