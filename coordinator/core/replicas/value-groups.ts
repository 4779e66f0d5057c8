// Splits listed keys into groups whose values can pass through the leader together. The sizes
// come from the listing. An average would not do: a partition may have a few large values among
// many small ones, and a node may have missed only the large ones.

import { type ComparedKey, newestOf } from "./listing.ts";

/** On a slow network, more would all be late, and late again the next time. */
export const GROUP_BYTES = 2 * 1024 * 1024;

interface Group<Key> {
  readonly keys: readonly Key[];
  readonly bytes: number;
}

/** The size of the newest value, in a listing with `sizes`. */
export function newestBytes(key: ComparedKey): number {
  const [holder] = newestOf(key).holders;
  return key.sizes[key.compared.members.findIndex((id) => id === holder)] ?? 0;
}

/**
 * A group has at most `bytesMax`, or a single key.
 * @param keysMax Asked at the start of each group.
 */
export function* valueGroups<Key>(
  all: readonly Key[],
  bytesOf: (key: Key) => number,
  keysMax = (): number => Infinity,
  bytesMax = GROUP_BYTES,
): Generator<Group<Key>> {
  for (let start = 0, end = 0; start < all.length; start = end) {
    const endMax = Math.min(all.length, start + keysMax());
    let bytes = bytesOf(all[end++] as Key);
    for (; end < endMax; end++) {
      const next = bytesOf(all[end] as Key);
      if (bytes + next > bytesMax) break;
      bytes += next;
    }
    yield { keys: all.slice(start, end), bytes };
  }
}
