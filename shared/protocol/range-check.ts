// A check that a range of one partition has exactly the keys that a transaction has read (R1).
//
// It is sent among the checks, with the prefix as its `key`. So prefixes, applications and streams
// treat it like any other.
import { type Digest, EMPTY_DIGEST, entryDigest, toggle } from "../model/hash.ts";
import { compareKeys, ZERO } from "../model/record.ts";
import type { AtomicCheck } from "./atomic.ts";

export interface KeyRange {
  /** The prefix. */
  readonly key: string;
  /** Bounds for the rest of a key after the prefix, as in a scan. */
  readonly from: string;
  readonly to?: string | undefined;
}

export interface RangeCheck extends KeyRange {
  /** From `rangeVersion`. */
  readonly version: string;
}

export const RANGE_VERSION = /^keys:(\d{1,5}):\d{1,10}:\d{1,10}$/;

export function isRange(check: AtomicCheck): check is RangeCheck {
  return check.version?.startsWith("keys:") === true;
}

/** The number of the keys and their digest, in any order, and whatever the client's prefix is. */
export function rangeVersion(prefix: string, keys: readonly string[]): string {
  const add = (sum: Digest, key: string): Digest => toggle(sum, entryDigest(key.slice(prefix.length), ZERO));
  return `keys:${keys.length}:${keys.reduce(add, EMPTY_DIGEST).join(":")}`;
}

export function keyCountOf({ version }: RangeCheck): number {
  return Number(RANGE_VERSION.exec(version)?.[1]);
}

export function covers({ key: prefix, from, to }: KeyRange, key: string): boolean {
  if (!key.startsWith(prefix)) return false;
  const rest = key.slice(prefix.length);
  return compareKeys(rest, from) >= 0 && (to === undefined || compareKeys(rest, to) < 0);
}
