// Hashing: xxHash32, slot digests for anti-entropy, and the mapping of keys to slots. Stored keys
// would be unreachable if the hash changed, so test/shared/model/hash.test.ts compares it with the
// reference implementation.
//
// This is our own code because packages use WebAssembly, which loads asynchronously. Applications
// could then not load the client library with `require`. For keys, this is as fast.
//
// It has 32 bits because 64 would need a BigInt per operation. It does not resist chosen
// collisions.

import { PART_KEYS, SLOTS } from "../limits.ts";
import type { Version } from "./record.ts";

const PRIME_1 = 0x9e3779b1;
const PRIME_2 = 0x85ebca77;
const PRIME_3 = 0xc2b2ae3d;
const PRIME_4 = 0x27d4eb2f;
const PRIME_5 = 0x165667b1;
/** Four lanes of four bytes. */
const STRIPE_BYTES = 16;
/** UTF-8 needs at most this many bytes for one UTF-16 unit. */
const BYTES_PER_UNIT_MAX = 3;

const encoder = new TextEncoder();
/** Reused for every short text. Fits a version and the longest key. */
const scratch = new Uint8Array(4_096);

/**
 * xxh32 of the UTF-8 bytes of a text, as an unsigned 32-bit number.
 * @param text Unpaired surrogates hash like U+FFFD. Keys with them are refused before.
 * @param seed Unsigned 32-bit number.
 * @see https://github.com/Cyan4973/xxHash/blob/dev/doc/xxhash_spec.md
 */
export function hash32(text: string, seed: number): number {
  if (text.length * BYTES_PER_UNIT_MAX <= scratch.length) {
    return hashBytes(scratch, encoder.encodeInto(text, scratch).written, seed);
  }
  const bytes = encoder.encode(text);
  return hashBytes(bytes, bytes.length, seed);
}

function hashBytes(bytes: Uint8Array, length: number, seed: number): number {
  let at = 0;
  let hash = seed + PRIME_5;
  if (length >= STRIPE_BYTES) {
    let lane1 = (seed + PRIME_1 + PRIME_2) | 0;
    let lane2 = (seed + PRIME_2) | 0;
    let lane3 = seed | 0;
    let lane4 = (seed - PRIME_1) | 0;
    for (; at <= length - STRIPE_BYTES; at += STRIPE_BYTES) {
      lane1 = mixed(lane1, wordAt(bytes, at));
      lane2 = mixed(lane2, wordAt(bytes, at + 4));
      lane3 = mixed(lane3, wordAt(bytes, at + 8));
      lane4 = mixed(lane4, wordAt(bytes, at + 12));
    }
    hash = rotated(lane1, 1) + rotated(lane2, 7) + rotated(lane3, 12) + rotated(lane4, 18);
  }
  hash = (hash + length) | 0;
  for (; at <= length - 4; at += 4) {
    hash = Math.imul(rotated((hash + Math.imul(wordAt(bytes, at), PRIME_3)) | 0, 17), PRIME_4);
  }
  for (; at < length; at++) {
    hash = Math.imul(rotated((hash + Math.imul(byteAt(bytes, at), PRIME_5)) | 0, 11), PRIME_1);
  }
  hash = Math.imul(hash ^ (hash >>> 15), PRIME_2);
  hash = Math.imul(hash ^ (hash >>> 13), PRIME_3);
  return (hash ^ (hash >>> 16)) >>> 0;
}

function mixed(lane: number, word: number): number {
  return Math.imul(rotated((lane + Math.imul(word, PRIME_2)) | 0, 13), PRIME_1);
}

function rotated(value: number, bits: number): number {
  return (value << bits) | (value >>> (32 - bits));
}

/** Little-endian. */
function wordAt(bytes: Uint8Array, at: number): number {
  return (
    byteAt(bytes, at) | (byteAt(bytes, at + 1) << 8) | (byteAt(bytes, at + 2) << 16) | (byteAt(bytes, at + 3) << 24)
  );
}

function byteAt(bytes: Uint8Array, at: number): number {
  return bytes[at] as number;
}

// FNV-1a: a fast, weak hash for in-memory tables. For untrusted input, pass a secret salt. Never
// store or send these hashes.

const BASIS = 0x811c9dc5;
const PRIME = 0x01000193;

/** Returns 32 bits. @param salt Also 32 bits. */
export function fnv1a(text: string, salt: number): number {
  let hash = BASIS ^ salt;
  for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), PRIME);
  return (hash ^ (hash >>> 15)) >>> 0;
}

// A slot's digest is the XOR of the hashes of its keys and their versions. Every write updates it
// incrementally, in any order. Replicas with equal digests have the same contents. It is not
// cryptographic.

export type Digest = readonly [lane0: number, lane1: number];

export const EMPTY_DIGEST: Digest = [0, 0];

const SEEDS = [0x48_4f_4c_44, 0x46_41_53_54] as const;

/** What one key adds to its slot's digest: two hashes of the text `<epoch>.<n> <key>`. */
export function entryDigest(key: string, version: Version): Digest {
  // Writes the bytes directly: building a string for each write takes three times as long.
  let at = putNumber(version[0], 0);
  scratch[at++] = DOT;
  at = putNumber(version[1], at);
  scratch[at++] = SPACE;
  for (let index = 0; index < key.length; index++) {
    const unit = key.charCodeAt(index);
    if (unit > 0x7f) return digestOf(at + encoder.encodeInto(key, scratch.subarray(at)).written);
    scratch[at + index] = unit;
  }
  return digestOf(at + key.length);
}

const DOT = 0x2e;
const SPACE = 0x20;
const ZERO_DIGIT = 0x30;

/** Hashes the first `length` bytes of `scratch`. */
function digestOf(length: number): Digest {
  return [hashBytes(scratch, length, SEEDS[0]), hashBytes(scratch, length, SEEDS[1])];
}

/** Writes the digits of a number into `scratch`. Returns where they end. */
function putNumber(value: number, start: number): number {
  let end = start + 1;
  for (let limit = 10; value >= limit; limit *= 10) end++;
  let rest = value;
  for (let at = end - 1; at >= start; at--) {
    const next = Math.floor(rest / 10);
    scratch[at] = ZERO_DIGIT + rest - 10 * next;
    rest = next;
  }
  return end;
}

/** Adds an entry to a digest, or removes it. */
export function toggle(digest: Digest, entry: Digest): Digest {
  return [(digest[0] ^ entry[0]) >>> 0, (digest[1] ^ entry[1]) >>> 0];
}

export function digestEqual(a: Digest, b: Digest): boolean {
  return a[0] === b[0] && a[1] === b[1];
}

// A large slot is split into key ranges, called parts, each with its own digest. Anti-entropy then
// finds a difference without listing the whole slot. Boundaries are content-defined, so replicas
// with the same keys have the same parts (C13).

const PART_SEED = 0x50_41_52_54;

export function isPartBoundary(key: string): boolean {
  return hash32(key, PART_SEED) % PART_KEYS === 0;
}

// Keys are divided into 4096 slots. The slot of a key never changes.
//
// In `orders:ann~2026-12-22`, the text before `~` is the partition key and the rest is the sort
// key. A partition is stored in one slot, in byte order, so one range read finds Ann's latest
// orders.

/**
 * A cluster with a seed from here on hashes the partition key. Older clusters always hash the whole
 * key. The hash function itself uses only the low 32 bits of the seed.
 */
export const PARTITIONED_SEED_MIN = 2 ** 32;
export const SEED_MAX = 2 * PARTITIONED_SEED_MIN - 1;

/** The slot of a key. @param seed From the cluster state. */
export function slotOf(key: string, seed: number): number {
  const hashed = seed < PARTITIONED_SEED_MIN ? key : (partitionKeyOf(key) ?? key);
  return hash32(hashed, seed) % SLOTS;
}

const SLASH = 0x2f;

/**
 * The partition key: the text before the first `~`, or undefined if there is none. A `~` at the
 * start or after a slash does not count, or all pages of `https://host/~ann/` would share a slot.
 */
export function partitionKeyOf(text: string): string | undefined {
  let at = text.indexOf("~", 1);
  while (at > 0 && text.charCodeAt(at - 1) === SLASH) at = text.indexOf("~", at + 1);
  return at > 0 ? text.slice(0, at) : undefined;
}

export function allSlots(): number[] {
  return Array.from({ length: SLOTS }, (_, slot) => slot);
}
