// What the ranges that transactions have read say about their order (R1 to R8).
//
// A listing has no versions. So a key in such a range has to be inserted only once, and deleted
// only by clients that have seen it. A listing with the key lies between its insert and every
// delete. One without it lies before the insert or after a delete, and counts if real time decides.
import { covers, type KeyRange } from "../../../shared/protocol/range-check.ts";

export interface Listed {
  readonly range: KeyRange;
  readonly keys: readonly string[];
}

interface Operation {
  readonly invoked: number;
  readonly completed: number | null;
  readonly outcome: string;
  readonly writes: ReadonlyMap<string, string | null>;
  readonly listed?: readonly Listed[];
}

/** The operations that have inserted a key which was then listed. */
export function listedWriters<One extends Operation>(operations: readonly One[]): ReadonlySet<One> {
  const listedKeys = operations.flatMap(({ listed = [] }) => listed.flatMap(({ keys }) => keys));
  const distinct = [...new Set(listedKeys)];
  return new Set(operations.filter(({ writes }) => distinct.some((key) => typeof writes.get(key) === "string")));
}

/** Each pair holds if both operations have taken effect. */
export function* rangeOrders<One extends Operation>(
  all: readonly One[],
): Iterable<readonly [earlier: One, later: One]> {
  const operations = all.filter(({ outcome }) => outcome !== "failed");
  const listings = operations.flatMap((reader) => (reader.listed ?? []).map((listed) => ({ reader, ...listed })));
  if (listings.length === 0) return;
  for (const inserter of operations)
    for (const [key, value] of inserter.writes) {
      if (value === null) continue;
      const deleters = operations.filter(({ writes }) => writes.get(key) === null);
      for (const { reader, keys } of listings.filter(({ range }) => covers(range, key)))
        if (keys.includes(key)) yield* [[inserter, reader] as const, ...deleters.map((one) => [reader, one] as const)];
        else yield* ordersOfAbsence(reader, inserter, deleters);
    }
}

function ordersOfAbsence<One extends Operation>(reader: One, inserter: One, deleters: readonly One[]): [One, One][] {
  const [deleter, another] = deleters.filter((one) => one !== reader && !precedes(reader, one));
  if (!deleter) return [[reader, inserter]];
  return !another && precedes(inserter, reader) ? [[deleter, reader]] : [];
}

function precedes(one: Operation, other: Operation): boolean {
  return (one.completed ?? Infinity) < other.invoked;
}
