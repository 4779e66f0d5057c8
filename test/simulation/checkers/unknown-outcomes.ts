// Checks that a write in flight at a failover ends unknown only because of a concurrent write (C8):
// one that ended less than a second before the call, or later.
import type { KvError } from "../../../shared/errors.ts";
import type { Operation } from "./history.ts";

const CONCURRENT_MS = 1_000;
const NS_PER_MS = 1e6;

/**
 * @param error Of a write of the client library
 * @param calledAt In ms
 * @returns the violation
 */
export function needlesslyUnknown(error: KvError, calledAt: number, history: readonly Operation[]): string | undefined {
  const [, version] = /was written since \(version ([\d.]+)\)/.exec(error.message) ?? [];
  const endedBy = (calledAt - CONCURRENT_MS) * NS_PER_MS;
  const earlier = history.find(
    ({ result, completed }) => result?.version === version && (completed ?? Infinity) <= endedBy,
  );
  if (version === undefined || !earlier) return undefined;
  const agoMs = Math.round(calledAt - Number(earlier.completed) / NS_PER_MS);
  return `C8: a write ends unknown because of version ${version}, which was confirmed ${agoMs} ms before the call`;
}
