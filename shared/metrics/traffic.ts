// Counts the reads or the writes of each application, and samples their keys to find the hot ones.
// The leader and each storage node have their own.
//
// Counts are exact. Keys are sampled, for each application by itself, so that a busy one does not
// hide the hot keys of a quiet one. Every ten seconds, sampling starts with all operations, and
// halves its rate after each 1,024 samples. A sample weighs as much as the operations that it
// stands for. So light traffic is counted exactly, and a million operations take 10,000 samples.
//
// An operation that is not sampled costs a lookup of its prefix and a countdown, and allocates
// nothing. There are no timers, and the random numbers are the same in every run.

import type { AppTable } from "../model/applications.ts";
import type { HotRow, TrafficReport } from "../protocol/usage-messages.ts";

export const INTERVAL_MS = 10_000;
export const MINUTE_INTERVALS = 6;
/** Samples at one rate: for one application, for all together, and for each of very many. */
const SAMPLES_MAX = 1_024;
const SAMPLES_SHARED = 4_096;
const SAMPLES_MIN = 64;
/** A key with fewer samples in an interval may have been drawn by chance. */
const SIGNIFICANT_SAMPLES = 3;
/** Of an interval that has ended. Each report adds them up. */
const KEPT_KEYS_MAX = 256;
/** Each call of a collection reads a copy of its definition, so those would fill the list. */
const DEFINITION = /:definition~\d\d$/;

export class Traffic {
  /** By the prefix of their application, once it has had traffic. That of other keys is empty. */
  readonly #samplers = new Map<string, Sampler>();
  readonly #others = this.#samplerFor("");
  #table: AppTable | undefined;
  #prefixes: PrefixTree | undefined;
  /** The time of the first operation. */
  #since = Infinity;

  /** @param now In ms of a monotonic clock. */
  count(key: string, table: AppTable, now: number): void {
    if (table !== this.#table) this.#follow(table, now);
    const leaf = leafOf(this.#prefixes, key);
    const sampler = leaf ? (leaf.sampler ??= this.#samplerFor(leaf.prefix)) : this.#others;
    sampler.count(key, now);
  }

  #samplerFor(prefix: string): Sampler {
    const sampler = this.#samplers.get(prefix) ?? new Sampler(prefix, this.#samplers);
    this.#samplers.set(prefix, sampler);
    return sampler;
  }

  #follow(table: AppTable, now: number): void {
    const prefixes = new Set(table.applications.map(({ prefix }) => prefix));
    for (const prefix of this.#samplers.keys())
      if (prefix !== "" && !prefixes.has(prefix)) this.#samplers.delete(prefix);
    this.#table = table;
    this.#prefixes = prefixes.size === 0 ? undefined : treeOf([...prefixes], 0);
    this.#since = Math.min(this.#since, now);
  }

  /**
   * The last minute, or the time since the first operation.
   * @param options `prefix`: only this application. `hot`: how many keys to name.
   */
  report(now: number, { prefix, hot = 0 }: { readonly prefix?: string; readonly hot?: number }): TrafficReport {
    const first = intervalOf(now) - MINUTE_INTERVALS + 1;
    const seconds = Math.max(1, (now - Math.max(first * INTERVAL_MS, this.#since)) / 1_000);
    const samplers = [...this.#samplers.values()].filter((one) => prefix === undefined || one.prefix === prefix);
    const weights = hot === 0 ? [] : samplers.flatMap((sampler) => sampler.weightsFrom(first));
    return {
      apps: samplers.map((sampler) => [sampler.prefix, sampler.total, sampler.countFrom(first) / seconds]),
      hot: hottest(weights, hot).map(([key, weight]) => [key, weight / seconds]),
    };
  }
}

/** Adds up the rows of each key, and returns the highest sums. */
export function hottest(lists: readonly Iterable<HotRow>[], limit: number): HotRow[] {
  const sums = new Map<string, number>();
  for (const rows of lists) for (const [key, value] of rows) sums.set(key, (sums.get(key) ?? 0) + value);
  return [...sums].sort((a, b) => b[1] - a[1]).slice(0, limit);
}

/**
 * A Patricia trie of the applications' prefixes. A lookup in a map would cut a string from each
 * key, which takes longer than everything else here.
 */
interface PrefixTree {
  /** One of its prefixes. A leaf has no other. */
  readonly prefix: string;
  /** Where its prefixes first differ, and the subtrees by their character there. */
  readonly at: number;
  readonly children: ReadonlyMap<number, PrefixTree> | undefined;
  sampler: Sampler | undefined;
}

/** @param prefixes Equal before `start`. None of them begins with another. */
function treeOf(prefixes: readonly string[], start: number): PrefixTree {
  const prefix = prefixes[0] as string;
  if (prefixes.length === 1) return { prefix, at: start, children: undefined, sampler: undefined };
  let at = start;
  while (prefixes.every((other) => other[at] === prefix[at])) at++;
  const children = new Map<number, PrefixTree>();
  for (const unit of new Set(prefixes.map((other) => other.charCodeAt(at))))
    children.set(
      unit,
      treeOf(
        prefixes.filter((other) => other.charCodeAt(at) === unit),
        at + 1,
      ),
    );
  return { prefix, at, children, sampler: undefined };
}

/** The leaf whose prefix the key has. */
function leafOf(root: PrefixTree | undefined, key: string): PrefixTree | undefined {
  let tree = root;
  while (tree?.children) tree = tree.at < key.length ? tree.children.get(key.charCodeAt(tree.at)) : undefined;
  if (!tree || key.length < tree.prefix.length) return undefined;
  const { prefix } = tree;
  for (let at = 0; at < prefix.length; at++) if (key.charCodeAt(at) !== prefix.charCodeAt(at)) return undefined;
  return tree;
}

interface Interval {
  readonly number: number;
  /** The sampler's total when it began. */
  readonly totalBefore: number;
  /** The estimated number of operations on each sampled key. */
  weights: Map<string, number>;
}

class Sampler {
  readonly prefix: string;
  total = 0;
  readonly #all: ReadonlyMap<string, Sampler>;
  /** Of the last minute, the oldest first. Those without an operation are missing. */
  #intervals: Interval[] = [];
  #endsAt = -Infinity;
  /** On average, one of this many operations is sampled. */
  #period = 1;
  #countdown = 1;
  #samplesAtPeriod = 0;
  #random = 0x9e_37_79_b9 | 0;

  constructor(prefix: string, all: ReadonlyMap<string, Sampler>) {
    this.prefix = prefix;
    this.#all = all;
  }

  count(key: string, now: number): void {
    if (now >= this.#endsAt) this.#begin(intervalOf(now));
    this.total++;
    if (--this.#countdown === 0) this.#sample(key);
  }

  #begin(number: number): void {
    const ended = this.#intervals.at(-1);
    if (ended) ended.weights = new Map(hottest([this.#significant(ended)], KEPT_KEYS_MAX));
    this.#intervals = this.#intervalsFrom(number - MINUTE_INTERVALS + 1);
    this.#intervals.push({ number, totalBefore: this.total, weights: new Map() });
    this.#endsAt = (number + 1) * INTERVAL_MS;
    this.#period = this.#countdown = 1;
    this.#samplesAtPeriod = 0;
  }

  #sample(key: string): void {
    const { weights } = this.#intervals.at(-1) as Interval;
    if (!DEFINITION.test(key)) weights.set(key, (weights.get(key) ?? 0) + this.#period);
    const samplesMax = Math.max(SAMPLES_MIN, Math.min(SAMPLES_MAX, SAMPLES_SHARED / this.#all.size));
    if (++this.#samplesAtPeriod >= samplesMax) {
      this.#period *= 2;
      this.#samplesAtPeriod = 0;
    }
    // Gaps are geometric. With fixed ones, a loop over two keys would only ever show one of them.
    this.#countdown = this.#period === 1 ? 1 : 1 + Math.floor(Math.log(this.#draw()) / Math.log1p(-1 / this.#period));
  }

  /** Between 0 and 1, both exclusive, by xorshift32. */
  #draw(): number {
    this.#random ^= this.#random << 13;
    this.#random ^= this.#random >>> 17;
    this.#random ^= this.#random << 5;
    return (this.#random >>> 0) / 2 ** 32;
  }

  /** Of the latest interval. At most as many keys as there are samples at one rate. */
  #significant({ weights }: Interval): HotRow[] {
    const weightMin = this.#period === 1 ? 1 : SIGNIFICANT_SAMPLES * this.#period;
    const rows: HotRow[] = [];
    weights.forEach((weight, key) => weight >= weightMin && rows.push([key, weight]));
    return rows;
  }

  #intervalsFrom(first: number): Interval[] {
    return this.#intervals.filter(({ number }) => number >= first);
  }

  /** Operations in this interval and the later ones. */
  countFrom(first: number): number {
    return this.total - (this.#intervalsFrom(first)[0]?.totalBefore ?? this.total);
  }

  weightsFrom(first: number): Iterable<HotRow>[] {
    const latest = this.#intervals.at(-1);
    return this.#intervalsFrom(first).map((one) => (one === latest ? this.#significant(one) : one.weights));
  }
}

export function intervalOf(now: number): number {
  return Math.floor(now / INTERVAL_MS);
}
