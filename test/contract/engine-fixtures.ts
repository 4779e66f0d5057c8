// What the tests of the engine contract share: the harness of an engine, records to append, and an
// independent way to compute summaries.
import { expect } from "vitest";
import { EMPTY_DIGEST, isPartBoundary, entryDigest, toggle } from "../../shared/model/hash.ts";
import {
  compare,
  type StoredRecord,
  utf8Bytes,
  valueBytes,
  type Version,
  type WireValue,
} from "../../shared/model/record.ts";
import type { Engine, ListedEntry, WalRecord } from "../../storage-node/engine/engine.ts";
import type { Part, SlotSummary } from "../../storage-node/engine/slot-summary.ts";

/** An engine under test. `engine` is a new object after every `reopen`. */
export interface EngineHarness {
  readonly engine: Engine;
  /** The highest position that was reported durable. */
  readonly durable: number;
  /** All positions that were reported durable, in order. */
  readonly reports: readonly number[];
  /** Resolves when everything up to this position is durable. */
  settled(position: number): Promise<void>;
  /** Resolves when `counts` is exact. */
  counted(): Promise<void>;
  /** Resolves when no purge is running. */
  purged(): Promise<void>;
  /** Writes a checkpoint, if the engine has such a thing. */
  compact(): Promise<void>;
  close(): Promise<void>;
  /** Ends like a killed process: only what was reported durable must survive. */
  crash(): Promise<void>;
  reopen(): Promise<void>;
  /** Ends the test, and deletes its files. */
  dispose(): Promise<void>;
}

/** What the tests get from the `describe` around them. */
export interface EngineContext {
  /** The harness of the running test. */
  readonly harness: EngineHarness;
  /** Appends records and waits until they are durable. */
  readonly durably: (...records: WalRecord[]) => Promise<void>;
  /** Runs the check now, and again after a checkpoint, a clean close and a crash. */
  readonly always: (check: (engine: Engine) => void) => Promise<void>;
}

/** For tests that need only one slot. */
export const SLOT = 7;

export function value(n: number, text: WireValue | null = `value ${n}`, operation = ""): StoredRecord {
  return { version: [1, n], origin: [1, n], value: text, operation, expiresAt: 0 };
}

export function write(key: string, record: StoredRecord, slot = SLOT): WalRecord {
  return { type: "write", slot, key, record };
}

/** A listed entry whose record has been read. */
export type ReadEntry = Pick<ListedEntry, "key" | "record">;

/** Lists a whole slot in pages of this size. */
export function listAll(engine: Engine, slot: number, page: number): ReadEntry[] {
  const entries: ReadEntry[] = [];
  for (;;) {
    const next = engine.list(slot, entries.at(-1)?.key, page);
    for (const { key, version, tombstone, record } of next) {
      expect([version, tombstone]).toEqual([record.version, record.value === null]);
      entries.push({ key, record });
    }
    if (next.length < page) return entries;
  }
}

/** The digests of a slot's parts, in pages that read this many keys. */
export function allParts(engine: Engine, slot: number, keysMax: number): Part[] {
  const found: Part[] = [];
  for (let after: string | undefined; ;) {
    const { parts, next } = engine.parts(slot, after, keysMax);
    found.push(...parts);
    if (next === undefined) return found;
    after = next;
  }
}

/** The same, computed independently of the engine. */
export function recountParts(entries: readonly ReadEntry[], purged: Version): Part[] {
  const found: Part[] = [];
  let start = 0;
  for (const [index, { key, record }] of entries.entries()) {
    if (!isPartBoundary(key) || (record.value === null && compare(record.version, purged) <= 0)) continue;
    found.push({ digest: recount(entries.slice(start, index + 1), purged).digest, end: key });
    start = index + 1;
  }
  return [...found, { digest: recount(entries.slice(start), purged).digest, end: undefined }];
}

/** Computes the summary of a slot from its entries, independently of the engine. */
export function recount(entries: readonly ReadEntry[], purged: Version): SlotSummary {
  const summary = { digest: EMPTY_DIGEST, keys: 0, tombstones: 0, bytes: 0 };
  for (const { key, record } of entries) {
    if (record.value === null) summary.tombstones++;
    else {
      summary.keys++;
      summary.bytes += utf8Bytes(key) + valueBytes(record.value);
    }
    if (record.value !== null || compare(record.version, purged) > 0) {
      summary.digest = toggle(summary.digest, entryDigest(key, record.version));
    }
  }
  return summary;
}
