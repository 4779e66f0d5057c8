// Enumerates small cases, such as the quorums of a model.

/** All sets of `size` numbers below `count`, each in ascending order. */
export function subsets(count: number, size: number): number[][] {
  if (size === 0) return [[]];
  if (count < size) return [];
  return [...subsets(count - 1, size), ...subsets(count - 1, size - 1).map((others) => [...others, count - 1])];
}

export function permutations<Item>(items: readonly Item[]): Item[][] {
  if (items.length === 0) return [[]];
  return items.flatMap((first, at) => permutations(items.toSpliced(at, 1)).map((rest) => [first, ...rest]));
}

/** All lists of this length whose items are among the choices. */
export function tuples<Item>(choices: readonly Item[], length: number): Item[][] {
  if (length === 0) return [[]];
  return tuples(choices, length - 1).flatMap((rest) => choices.map((last) => [...rest, last]));
}
