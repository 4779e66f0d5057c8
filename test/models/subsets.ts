// Enumerates the quorums of a model.

/** All sets of `size` numbers below `count`, each in ascending order. */
export function subsets(count: number, size: number): number[][] {
  if (size === 0) return [[]];
  if (count < size) return [];
  return [...subsets(count - 1, size), ...subsets(count - 1, size - 1).map((others) => [...others, count - 1])];
}
