// Sorted arrays: range reads, and merging a few new items into many.

import { partitionPoint } from "../../shared/binary-search.ts";
import { compareKeys } from "../../shared/model/record.ts";
import type { KeyRange } from "./engine.ts";

/** Sorting more new items at once would stall the node for too long. */
export const UNSORTED_MAX = 1024;

/** The index of the first item whose key is not before this one. */
export function placeOfKey<Item>(sorted: readonly Item[], keyOf: (item: Item) => string, key: string): number {
  return key === "" ? 0 : partitionPoint(sorted, (item) => compareKeys(keyOf(item), key) < 0);
}

/** The first `limit` items whose keys are in a range, in its direction. */
export function pageOf<Item>(
  sorted: readonly Item[],
  keyOf: (item: Item) => string,
  { from, to, reverse }: KeyRange,
  limit: number,
): Item[] {
  const start = placeOfKey(sorted, keyOf, from);
  const end = to === undefined ? sorted.length : placeOfKey(sorted, keyOf, to);
  if (reverse === true) return sorted.slice(Math.max(start, end - limit), end).reverse();
  return sorted.slice(start, Math.min(end, start + limit));
}

/** The first `limit` items of two pages of a range. Of equal keys, the newer item stays. */
export function mergedPage<Item>(
  [older, newer]: readonly [readonly Item[], readonly Item[]],
  keyOf: (item: Item) => string,
  { reverse }: KeyRange,
  limit: number,
): Item[] {
  const sign = reverse === true ? -1 : 1;
  const page: Item[] = [];
  let inOlder = 0;
  let inNewer = 0;
  while (page.length < limit && inOlder < older.length && inNewer < newer.length) {
    const order = sign * compareKeys(keyOf(older[inOlder] as Item), keyOf(newer[inNewer] as Item));
    page.push((order < 0 ? older[inOlder] : newer[inNewer]) as Item);
    if (order <= 0) inOlder++;
    if (order >= 0) inNewer++;
  }
  return page.concat(older.slice(inOlder), newer.slice(inNewer)).slice(0, limit);
}

/** Merges `added` into `sorted`. Sorts `added` in place. */
export function insertSorted<Item>(sorted: Item[], added: Item[], compare: (a: Item, b: Item) => number): void {
  added.sort(compare);
  let end = sorted.length;
  for (const item of added) sorted.push(item); // grows the array
  // The last one first, so that every item moves only once.
  for (let left = added.length; left > 0; left--) {
    const item = added[left - 1] as Item;
    // New keys often come in runs, such as the next jobs of a queue.
    const isNeighbour = end > 0 && compare(sorted[end - 1] as Item, item) <= 0;
    const place = isNeighbour ? end : partitionPoint(sorted, (other) => compare(other, item) <= 0, 0, end);
    for (let at = end - 1; at >= place; at--) sorted[at + left] = sorted[at] as Item;
    sorted[place + left - 1] = item;
    end = place;
  }
}
