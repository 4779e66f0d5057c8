// A slot's summary: its key counts, and a digest that replicas compare for anti-entropy. Both are
// maintained incrementally: the counts with each write, and the digest on request.
//
// A tombstone at or below the slot's purged version counts as a tombstone, but not in the digest,
// because replicas purge it at different times (N9).

import { type Digest, digestEqual, EMPTY_DIGEST, entryDigest, toggle } from "../../shared/model/hash.ts";
import { compare, type StoredRecord, utf8Bytes, valueBytes, type Version } from "../../shared/model/record.ts";

export interface MutableSummary {
  digest: Digest;
  /** Keys that have a value. Tombstones are not included. */
  keys: number;
  tombstones: number;
  /** Size of these keys and their values. */
  bytes: number;
}

/** What a slot holds, as of the last durable position. */
export type SlotSummary = Readonly<MutableSummary>;
export type SlotCounts = Omit<SlotSummary, "digest">;

/** What one register adds to the counts of its slot. */
export interface Size {
  /** False for a tombstone. */
  readonly live: boolean;
  /** Size of key and value. 0 for a tombstone. */
  readonly bytes: number;
}

/** What one register adds to the summary of its slot. */
export interface Contribution extends Size {
  /** Undefined if the register does not count in the digest. */
  readonly digest: Digest | undefined;
}

/** A key range of a slot (C13). */
export interface Part {
  readonly digest: Digest;
  /** Its last key. Undefined: the part extends to the end of the slot. */
  readonly end: string | undefined;
}

export interface PartsPage {
  readonly parts: readonly Part[];
  /** If there are more: the next page begins after this key. A page without parts may have it. */
  readonly next: string | undefined;
}

export function emptySummary(): MutableSummary {
  return { digest: EMPTY_DIGEST, keys: 0, tombstones: 0, bytes: 0 };
}

export function isSameSummary(a: SlotSummary, b: SlotSummary): boolean {
  return digestEqual(a.digest, b.digest) && a.keys === b.keys && a.tombstones === b.tombstones && a.bytes === b.bytes;
}

/** The counts of several slots together. */
export function totalOf(slots: Iterable<SlotCounts>): SlotCounts {
  const total = { keys: 0, tombstones: 0, bytes: 0 };
  for (const { keys, tombstones, bytes } of slots) {
    total.keys += keys;
    total.tombstones += tombstones;
    total.bytes += bytes;
  }
  return total;
}

/** @param purged The slot's purged version. */
export function contributionOf(key: string, record: StoredRecord, purged: Version): Contribution {
  const { value, version } = record;
  const digest = value !== null || compare(version, purged) > 0 ? entryDigest(key, version) : undefined;
  if (value === null) return { live: false, bytes: 0, digest };
  return { live: true, bytes: utf8Bytes(key) + valueBytes(value), digest };
}

/** Adds the contribution of a register (`sign` 1), or takes it away (-1). */
export function addContribution(summary: MutableSummary, entry: Contribution, sign: 1 | -1): void {
  addSize(summary, entry, sign);
  if (entry.digest) summary.digest = toggle(summary.digest, entry.digest);
}

/** The same for the counts alone. */
export function addSize(summary: MutableSummary, { live, bytes }: Size, sign: 1 | -1): void {
  if (live) summary.keys += sign;
  else summary.tombstones += sign;
  summary.bytes += sign * bytes;
}
