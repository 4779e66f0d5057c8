// The order in which commands list the members of a collection. It is the same at every port,
// whether that has decoded the collection or has kept the one that it wrote (kept-collections.ts).
import { typeOf, type Types, type Value } from "./values.ts";

export type Scored = readonly [member: string, score: number];

/** Of the sorted sets that `ordered` has returned. */
const RANKINGS = new WeakMap<Types["zset"], readonly Scored[]>();

/** Members with the same score are ordered by their bytes. */
export function byScore(scores: Types["zset"]): readonly Scored[] {
  return RANKINGS.get(scores) ?? [...scores].sort(compareScored);
}

function compareScored(one: Scored, other: Scored): number {
  const isFirst = one[1] === other[1] ? one[0] < other[0] : one[1] < other[1];
  return isFirst ? -1 : 1;
}

const DIGITS = /^\d+$/;

/** Returns an equal collection, which must never be changed. */
export function ordered(value: Value): Value {
  if (!(value instanceof Map)) return value;
  if (typeOf(value) === "zset") return ranked(value as Types["zset"]);
  // A hash is decoded through an object, which lists the fields that are array indexes first.
  const hasNumbers = [...value.keys()].some((field) => DIGITS.test(field));
  return hasNumbers ? new Map(Object.entries(Object.fromEntries(value as Types["hash"]))) : value;
}

/** Its drafts begin in order, too, so sorting them takes linear time. */
function ranked(scores: Types["zset"]): Types["zset"] {
  const ranking = byScore(scores);
  const sorted = new Map(ranking);
  RANKINGS.set(sorted, ranking);
  return sorted;
}
