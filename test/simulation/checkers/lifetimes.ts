// Checks reads against the TTLs of their values (E2, E3, E5). It matches them by version, because
// each version has one expiry.
//
// The linearizability checker ensures that quorum reads never miss a value too early. It cannot
// check reads at level `one`, which may be stale.
import type { Operation } from "./history.ts";

/** A key lives for at least and at most these shares of its lifetime. */
const LIVES_AT_LEAST = 0.99;
const LIVES_AT_MOST = 1.01;
/**
 * The cluster's time may fall behind by this much when the leader changes a few times in a row. It
 * catches up at once when all processes restart.
 */
const LAG_NS_MAX = 1000e6;

/**
 * @param operations Reads at level `one` included. They have a version even if the value is null.
 * @returns the first read that found a value too late, or missed it too early
 */
export function wrongLifetimeIn(operations: readonly Operation[]): string | undefined {
  const expiries = new Map<string, { readonly from: number; readonly until: number }>();
  for (const { lifetime, outcome, invoked, completed, result, op, value } of operations) {
    const isOwn = op !== "increment" || result?.value === value;
    if (lifetime === undefined || outcome !== "ok" || !isOwn || result?.version === undefined) continue;
    const from = invoked + LIVES_AT_LEAST * lifetime - LAG_NS_MAX;
    const until = (completed ?? Infinity) + LIVES_AT_MOST * lifetime + LAG_NS_MAX;
    expiries.set(result.version, { from, until });
  }
  for (const { key, op, outcome, invoked, completed, result } of operations) {
    const expiry = expiries.get(result?.version ?? "");
    if (op !== "get" || outcome !== "ok" || !expiry) continue;
    if (result?.value === null && (completed ?? 0) < expiry.from)
      return `E5: ${key} was absent at ${completed}, although it lives until ${expiry.from} (version ${result.version})`;
    if (result?.value !== null && invoked > expiry.until)
      return `${key} was read at ${invoked}, although it had to expire by ${expiry.until} (version ${result?.version})`;
  }
  return undefined;
}
