// Checks counts against the history (C16): a key that certainly had a value from the start of a
// count to its end is in it, and a key that certainly had none is not.
import type { Operation } from "./history.ts";
import { completion, writesValue } from "./linearizability-operation.ts";

export interface Count {
  /** All keys of the range that any client uses. */
  readonly keys: readonly string[];
  readonly invoked: number;
  readonly completed: number;
  readonly count: number;
}

/** Describes the first count that is out of its bounds. */
export function wrongCountIn(counts: readonly Count[], operations: readonly Operation[]): string | undefined {
  const byKey = new Map<string, Operation[]>();
  for (const key of new Set(counts.flatMap(({ keys }) => keys)))
    byKey.set(
      key,
      operations.filter((each) => each.key === key && each.outcome !== "failed"),
    );
  for (const one of counts) {
    const { keys, invoked, completed, count } = one;
    const present = keys.filter((key) => isPresent(byKey.get(key) ?? [], one));
    const absent = keys.filter((key) => isAbsent(byKey.get(key) ?? [], one));
    if (count < present.length || count > keys.length - absent.length)
      return `C16: [${invoked}, ${completed}] counted ${count} of ${keys.join(", ")}, with [${present.join(", ")}] present and [${absent.join(", ")}] absent`;
  }
  return undefined;
}

function isPresent(operations: readonly Operation[], count: Count): boolean {
  const removals = operations.filter(({ op, lifetime }) => op === "delete" || lifetime !== undefined);
  // A value with a lifetime may vanish long after its write. Only a put is sure to replace it.
  const mayExpire = removals.some(({ lifetime }) => lifetime !== undefined);
  const showsValue = (each: Operation): boolean =>
    mayExpire
      ? each.op === "put" && each.lifetime === undefined
      : writesValue(each) || (each.op === "get" && each.result?.value !== null);
  return operations.some((each) => showsValue(each) && lasts(each, removals, count));
}

function isAbsent(operations: readonly Operation[], count: Count): boolean {
  const writes = operations.filter(writesValue);
  const showsNone = ({ op, result }: Operation): boolean => op === "delete" || (op === "get" && result?.value === null);
  return (
    writes.every(({ invoked }) => invoked > count.completed) ||
    operations.some((each) => showsNone(each) && lasts(each, writes, count))
  );
}

/** Whether an operation ended before the count, and none of the changes can have followed it. */
function lasts(operation: Operation, changes: readonly Operation[], { invoked, completed }: Count): boolean {
  return (
    completion(operation) < invoked &&
    changes.every((change) => completion(change) < operation.invoked || change.invoked > completed)
  );
}
