// Transactions of the largest size, and a check that a cluster has all their bytes.
import { createHash } from "node:crypto";
import { expect } from "vitest";
import type { KvClient } from "../../shared/client/client.ts";
import { ATOMIC_BYTES_MAX, ATOMIC_KEYS_MAX, VALUE_BYTES_MAX_DEFAULT } from "../../shared/limits.ts";
import { type Pairs, type Value } from "./value-paths.ts";

/** Each makes a value of exactly so many bytes. */
export const FILLINGS = {
  letters: (bytes) => "a".repeat(bytes),
  quotes: (bytes) => '"'.repeat(bytes),
  emoji: (bytes) => "😀".repeat(Math.floor(bytes / 4)) + "a".repeat(bytes % 4),
  "invalid UTF-8": (bytes) => Buffer.alloc(bytes, 0xff),
  "control characters": (bytes) => "\u0000".repeat(bytes),
} satisfies Record<string, (bytes: number) => Value>;

export type Filling = keyof typeof FILLINGS;

/** Two values of 1 MiB, and a third that reaches the limit. With a `~`, they share a journal. */
export function largestPairs(prefix: string, filling: Filling): Pairs {
  const rest = ATOMIC_BYTES_MAX - 2 * VALUE_BYTES_MAX_DEFAULT - 3 * Buffer.byteLength(`${prefix}0`);
  const sizes = [VALUE_BYTES_MAX_DEFAULT, VALUE_BYTES_MAX_DEFAULT, rest];
  return sizes.map((bytes, at) => [`${prefix}${at}`, FILLINGS[filling](bytes)]);
}

/** The most keys, which together reach the limit. */
export function widestPairs(prefix: string, filling: Filling): Pairs {
  const keys = Array.from({ length: ATOMIC_KEYS_MAX }, (_, at) => `${prefix}${at}`);
  return keys.map((key) => [key, FILLINGS[filling](ATOMIC_BYTES_MAX / keys.length - Buffer.byteLength(key))]);
}

export function commitPairs(kv: KvClient, pairs: Pairs): Promise<{ readonly version: string }> {
  return pairs.reduce((atomic, [key, value]) => atomic.put(key, value), kv.atomic()).commit();
}

/** Short enough for the message of a failed test. It tells text from bytes. */
export function digestOf(value: Value): string {
  return `${typeof value} ${value.length} ${createHash("md5").update(value).digest("hex")}`;
}

/** Expects that one transaction has written them. */
export async function expectCommitted(kv: KvClient, pairs: Pairs): Promise<void> {
  const entries = await Promise.all(pairs.map(([key]) => kv.get(key)));
  const found = entries.map((entry) => entry && digestOf(entry.isText ? entry.text() : entry.bytes));
  expect(found).toEqual(pairs.map(([, value]) => digestOf(value)));
  expect(new Set(entries.map((entry) => entry?.version)).size).toBe(1);
}
