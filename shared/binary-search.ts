// The one binary search.

/**
 * The index of the first item from `low` on for which `isBefore` is false, or else `high`. All items
 * for which it is true must come first.
 */
export function partitionPoint<Item>(
  sorted: ArrayLike<Item>,
  isBefore: (item: Item) => boolean,
  low = 0,
  high = sorted.length,
): number {
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(sorted[middle] as Item)) low = middle + 1;
    else high = middle;
  }
  return low;
}
