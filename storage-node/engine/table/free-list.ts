// LMDB's list of the pages that it may reuse. Each transaction adds a record, and takes pages from
// older ones.

import { HEADER_PAGES, isHole, type Item, signedWordAt, WORD, wordAt } from "./pages.ts";
import type { Snapshot } from "./snapshot.ts";

/**
 * A transaction reads about this many entries of the list at most, the newest first. If none of
 * them has room for a value, the file grows.
 */
export const LOADED_ENTRIES_MAX = 50_000;
/** LMDB pads its list in memory with up to as many empty entries. */
const REACHED_RUNS_MAX = LOADED_ENTRIES_MAX / 2;

/** Adjacent pages. */
export type Run = readonly [first: number, count: number];

/**
 * A record is the number of its entries, and then those: a page, nothing (0), or the negative
 * length of a run before its first page.
 * @returns undefined if it is damaged
 */
export function runsIn(item: Item, snapshot: Snapshot): Run[] | undefined {
  const value = item.value();
  if (!value || value.length < WORD || item.key.length !== WORD || wordAt(item.key, 0) > snapshot.txn) return undefined;
  const end = (wordAt(value, 0) + 1) * WORD;
  if (end > value.length) return undefined;
  const entryAt = (at: number): number => (at + WORD > value.length ? 0 : signedWordAt(value, at));
  const runs: Run[] = [];
  for (let at = WORD; at < end; at += WORD) {
    const entry = entryAt(at);
    if (entry === 0) continue;
    const [first, count] = entry > 0 ? [entry, 1] : [entryAt((at += WORD)), -entry];
    if (first < HEADER_PAGES || (first + count) * snapshot.pageBytes > snapshot.bytes) return undefined;
    runs.push([first, count]);
  }
  return runs;
}

/** The lengths of the runs of free pages that the next transaction can find. */
export function reachedRuns(snapshot: Snapshot): number[] {
  const runs: Run[] = [];
  for (const found of snapshot.walk("free", { reverse: true })) {
    if (runs.length >= REACHED_RUNS_MAX || isHole(found)) break;
    for (const run of runsIn(found, snapshot) ?? []) runs.push(run);
  }
  const lengths: number[] = [];
  let [start, end] = [0, 0];
  for (const [first, count] of runs.toSorted(([a], [b]) => a - b)) {
    if (first > end) {
      lengths.push(end - start);
      start = first;
    }
    end = Math.max(end, first + count);
  }
  return [...lengths, end - start];
}

/** One bit for each page. */
export class PageSet {
  #bits = new Uint8Array(0);

  add([first, count]: Run): void {
    const bytes = Math.ceil((first + count) / 8);
    if (bytes > this.#bits.length) {
      const grown = new Uint8Array(2 * bytes);
      grown.set(this.#bits);
      this.#bits = grown;
    }
    for (let page = first; page < first + count; page++) {
      const at = Math.floor(page / 8);
      this.#bits[at] = (this.#bits[at] as number) | (1 << (page % 8));
    }
  }

  /** How many pages of the run it has. */
  countIn([first, count]: Run): number {
    const end = Math.min(first + count, 8 * this.#bits.length);
    let found = 0;
    for (let page = first; page < end; page++)
      found += ((this.#bits[Math.floor(page / 8)] as number) >> (page % 8)) & 1;
    return found;
  }
}
