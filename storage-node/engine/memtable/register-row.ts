// The layout of a register's metadata in the memtable: 16 fields of 32 bits, exactly one cache
// line. The value itself is in the arena.

import type { Digest } from "../../../shared/model/hash.ts";
import type { Version } from "../../../shared/model/record.ts";
import { NEVER, type TableRegister } from "../table/format.ts";

/** Number of a register in its memtable. */
export type Entry = number;

/** No register. */
export const NONE: Entry = -1;

/** Number of fields. */
export const ROW = 16;

/** The slot, or `SLOTS` if the register was wiped. */
export const SLOT = 0;
export const CHUNK = 1;
/**
 * The value is in bytes START to END of its chunk. It may grow up to LIMIT. END is 0 if the
 * register was removed.
 */
export const START = 2;
export const END = 3;
export const LIMIT = 4;
const EPOCH = 5;
const N_HIGH = 6;
const N_LOW = 7;
/** The slot's next older entry, plus one. */
export const NEXT = 8;
/** Flags (below). Its upper half is that of IN_TABLE_EXPIRY. */
export const STATE = 9;
/** What the digest of the slot includes. */
const LANE_0 = 10;
const LANE_1 = 11;
/** The register's state in the table. */
const IN_TABLE_BYTES = 12;
const IN_TABLE_LANE_0 = 13;
const IN_TABLE_LANE_1 = 14;
const IN_TABLE_EXPIRY = 15;

/** The counts of the slot no longer include an older state of the register. */
export const COUNTED = 1;
/** The digest of the slot includes the present value. */
export const DIGESTED = 2;
/** LANE_0 and LANE_1 are valid if IN_DIGEST is set, too. */
const DIGESTED_BEFORE = 4;
const IN_DIGEST = 8;
/** The register was looked up in the table. Only then can the following flags be set. */
const TABLE_KNOWN = 16;
const IN_TABLE = 32;
const IN_TABLE_LIVE = 64;
const IN_TABLE_DIGEST = 128;
const HALF_BITS = 16;

export function readVersion(rows: Uint32Array, row: number): Version {
  return [rows[row + EPOCH] as number, (rows[row + N_HIGH] as number) * 2 ** 32 + (rows[row + N_LOW] as number)];
}

export function writeVersion(rows: Uint32Array, row: number, [epoch, n]: Version): void {
  rows[row + EPOCH] = epoch;
  rows[row + N_HIGH] = Math.floor(n / 2 ** 32);
  rows[row + N_LOW] = n;
}

/** See `Memtable.digest`. */
export function readDigest(rows: Uint32Array, row: number): Digest | null | undefined {
  const state = rows[row + STATE] as number;
  if ((state & DIGESTED_BEFORE) === 0) return undefined;
  return (state & IN_DIGEST) === 0 ? null : [rows[row + LANE_0] as number, rows[row + LANE_1] as number];
}

export function writeDigest(rows: Uint32Array, row: number, digest: Digest | undefined): void {
  const state = (rows[row + STATE] as number) & ~IN_DIGEST;
  rows[row + STATE] = state | DIGESTED | DIGESTED_BEFORE | (digest ? IN_DIGEST : 0);
  if (!digest) return;
  rows[row + LANE_0] = digest[0];
  rows[row + LANE_1] = digest[1];
}

export function readTableRegister(rows: Uint32Array, row: number): TableRegister | null | undefined {
  const state = rows[row + STATE] as number;
  if ((state & TABLE_KNOWN) === 0) return undefined;
  if ((state & IN_TABLE) === 0) return null;
  const live = (state & IN_TABLE_LIVE) !== 0;
  const expiresAt = (state >>> HALF_BITS) * 2 ** 32 + (rows[row + IN_TABLE_EXPIRY] as number);
  return {
    live,
    bytes: rows[row + IN_TABLE_BYTES] as number,
    digest:
      (state & IN_TABLE_DIGEST) === 0
        ? undefined
        : [rows[row + IN_TABLE_LANE_0] as number, rows[row + IN_TABLE_LANE_1] as number],
    removableFrom: live && expiresAt === 0 ? NEVER : expiresAt,
  };
}

export function writeTableRegister(rows: Uint32Array, row: number, found: TableRegister | null): void {
  const state = (rows[row + STATE] as number) | TABLE_KNOWN;
  rows[row + STATE] = state;
  if (!found) return;
  const { live, bytes, digest, removableFrom } = found;
  const expiresAt = Math.max(0, removableFrom);
  const flags = IN_TABLE | (live ? IN_TABLE_LIVE : 0) | (digest ? IN_TABLE_DIGEST : 0);
  rows[row + STATE] = state | flags | (Math.floor(expiresAt / 2 ** 32) << HALF_BITS);
  rows[row + IN_TABLE_EXPIRY] = expiresAt;
  rows[row + IN_TABLE_BYTES] = bytes;
  if (!digest) return;
  rows[row + IN_TABLE_LANE_0] = digest[0];
  rows[row + IN_TABLE_LANE_1] = digest[1];
}
