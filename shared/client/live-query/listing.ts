// The keys under the prefix of a scan, in those spans of it that a live query has read (W16).
import { partitionPoint } from "../../binary-search.ts";
import { KEY_BYTES_MAX } from "../../limits.ts";
import { compareKeys, nextKey } from "../../model/record.ts";

/** The keys from `low` on, and before `high`. */
export interface Span {
  readonly low: string;
  readonly high: string;
}

/** Sorts after the rest of every key, so it stands for a missing `to`. */
export const END = "\u{10FFFF}".repeat(KEY_BYTES_MAX / 4 + 1);

export function isIn({ low, high }: Span, key: string): boolean {
  return compareKeys(low, key) <= 0 && compareKeys(key, high) < 0;
}

/** The part of a span that a scan has covered when it has read this key. */
export function upTo(key: string, { low, high }: Span, reverse: boolean): Span {
  return reverse ? { low: key, high } : { low, high: nextKey(key) };
}

export class Listing {
  /** Sorted. They neither overlap nor touch. */
  #spans: readonly Span[] = [];
  /** Sorted. */
  #keys: string[] = [];

  get keys(): readonly string[] {
    return this.#keys;
  }

  covers(key: string): boolean {
    return this.#spans.some((span) => isIn(span, key));
  }

  has(key: string): boolean {
    return this.#keys[this.#countBefore(key)] === key;
  }

  set(key: string, isPresent: boolean): void {
    if (!this.covers(key) || this.has(key) === isPresent) return;
    if (isPresent) this.#keys.splice(this.#countBefore(key), 0, key);
    else this.#keys.splice(this.#countBefore(key), 1);
  }

  /** What it already covers stays as it is. */
  add(span: Span, keys: readonly string[]): void {
    this.#keys = [...this.#keys, ...keys.filter((key) => !this.covers(key))].sort(compareKeys);
    this.#spans = united([...this.#spans, span]);
  }

  /** @param spans Parts of what it covers. */
  retain(spans: readonly Span[]): void {
    this.#spans = united(spans);
    this.#keys = this.#keys.filter((key) => this.covers(key));
  }

  /**
   * @returns the first keys of a scan and the span that they fill, unless it lacks the scan's start
   */
  page(wanted: Span, reverse: boolean, pageKeys: number): { keys: string[]; span: Span } | undefined {
    const hasStart = (span: Span): boolean =>
      reverse
        ? compareKeys(span.low, wanted.high) < 0 && compareKeys(wanted.high, span.high) <= 0
        : isIn(span, wanted.low);
    const known = this.#spans.find(hasStart);
    if (!known) return undefined;
    const span = { low: later(known.low, wanted.low), high: earlier(known.high, wanted.high) };
    const [first, end] = [this.#countBefore(span.low), this.#countBefore(span.high)];
    const length = Math.min(pageKeys, end - first);
    const keys = reverse ? this.#keys.slice(end - length, end).reverse() : this.#keys.slice(first, first + length);
    return { keys, span: length < end - first ? upTo(keys.at(-1) as string, span, reverse) : span };
  }

  /** The part of a scan from its start, which must not be covered, up to the next known span. */
  gap(wanted: Span, reverse: boolean): Span {
    const { low, high } = wanted;
    if (reverse) {
      const below = this.#spans.findLast((span) => compareKeys(span.high, high) < 0);
      return { low: later(below?.high ?? low, low), high };
    }
    const above = this.#spans.find((span) => compareKeys(low, span.low) < 0);
    return { low, high: earlier(above?.low ?? high, high) };
  }

  #countBefore(key: string): number {
    return partitionPoint(this.#keys, (other) => compareKeys(other, key) < 0);
  }
}

function united(spans: readonly Span[]): Span[] {
  const all: Span[] = [];
  for (const span of spans.toSorted((one, other) => compareKeys(one.low, other.low))) {
    const last = all.at(-1);
    if (!last || compareKeys(last.high, span.low) < 0) all.push(span);
    else all[all.length - 1] = { low: last.low, high: later(last.high, span.high) };
  }
  return all;
}

function earlier(one: string, other: string): string {
  return compareKeys(one, other) <= 0 ? one : other;
}

function later(one: string, other: string): string {
  return compareKeys(one, other) >= 0 ? one : other;
}
