// Checks transactions that add 1 to one counter, some of them only up to a limit (T14).
//
// Versions give the order of the commits. A refusal names the count that it found, which must have
// been the true count at some time between its call and its return.
import { compare, parsePair, ZERO } from "../../../shared/model/record.ts";
import type { AtomicRecord } from "./serializability.ts";

export interface Count {
  readonly record: AtomicRecord;
  /** The highest count that it may leave. */
  readonly limit: number;
  /** If it was refused: the count before it. */
  found?: number;
}

/** @returns the violation */
export function checkBounds(counts: readonly Count[]): string | undefined {
  const versionOf = ({ record }: Count) => parsePair(record.version ?? "") ?? ZERO;
  const committed = counts.filter(({ record }) => record.outcome === "ok");
  committed.sort((a, b) => compare(versionOf(a), versionOf(b)));
  const beyond = committed.find(({ limit }, earlier) => earlier >= limit);
  if (beyond) return `${beyond.record.name} committed after ${committed.indexOf(beyond)} others`;
  const possible = counts.filter(({ record }) => record.outcome === "ok" || record.outcome === "unknown");
  for (const { record, limit, found } of counts) {
    if (found === undefined) continue;
    const least = committed.filter((other) => (other.record.completed ?? Infinity) < record.invoked).length;
    const most = possible.filter((other) => other.record.invoked <= (record.completed ?? Infinity)).length;
    if (found < Math.max(limit, least) || found > most)
      return `${record.name} was refused at ${found}, when the count was ${least} to ${most}`;
  }
  return undefined;
}
