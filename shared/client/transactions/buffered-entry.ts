// What `tx.get` returns for a key that the transaction has written.
import { badRequest } from "../../errors.ts";
import { wallClockMs } from "../../process/clock.ts";
import { dependsOnKey, type KeyChange } from "../../protocol/atomic.ts";
import { Entry } from "../values/entry.ts";
import { UNCOMMITTED } from "../values/options.ts";
import { testClockOf } from "../requests/test-clock.ts";

/**
 * The entry has both forms of its expiry, like a stored one. The local clock supplies the one that
 * the put lacks. It may be wrong, so it never makes the entry expire.
 * @param change The last one of the key.
 * @throws KvError BAD_REQUEST if only the leader can know the result
 */
export function bufferedEntry(change: KeyChange, client: object | undefined): Entry | null {
  if (dependsOnKey(change)) {
    const cause = "the result of an increment, a condition or keepTtl is unknown until the commit";
    throw badRequest(`read "${change.key}" before you write it: ${cause}`);
  }
  if (change.op !== "put") return null;
  const { key, value, ttlMs, expiresAt } = change;
  const nowMs = Math.floor(wallClockMs()) + (testClockOf(client)?.advancedMs ?? 0);
  const endMs = ttlMs ? nowMs + ttlMs : expiresAt;
  return new Entry({ key, value, version: UNCOMMITTED, expiresAt: endMs, ttlMs: endMs && Math.max(1, endMs - nowMs) });
}
