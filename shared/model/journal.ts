// Every slot has one hidden key, its journal. It lists the open transactions of the slot, and is
// stored like any other key: so repair and moves need not know about it.
import { slotOf } from "./hash.ts";
import { SLOTS } from "../limits.ts";
import type { Version, WireValue } from "./record.ts";

/** What the transaction writes in this slot. Expiries are in ms of the cluster's time. 0: never. */
export type JournalWrite = readonly [key: string, value: WireValue | null, expiresAt: number];

/** A transaction, as the journal of one of its slots has it. */
export interface JournalRecord {
  /** The version of the transaction. */
  readonly id: Version;
  /** The client's operation id, or empty. */
  readonly operation: string;
  /** All slots that must have the record (T1). */
  readonly slots: readonly number[];
  readonly writes: readonly JournalWrite[];
  /** Keys of this slot that are only checked (T3). */
  readonly checked: readonly string[];
}

/** DEL, which nobody types. JSON takes it as it is. */
export const JOURNAL_PREFIX = "\u007fjournal:";

/** Whether a key is the journal of a slot, which clients cannot use. */
export function isJournal(key: string): boolean {
  return key.charCodeAt(0) === 0x7f && key.startsWith(JOURNAL_PREFIX);
}

/** The journal of each slot: a number is added to the prefix that brings the key into the slot. */
export function journalNames(seed: number): readonly string[] {
  const names: string[] = [];
  let found = 0;
  for (let number = 0; found < SLOTS; number++) {
    const name = `${JOURNAL_PREFIX}${number}`;
    const slot = slotOf(name, seed);
    if (names[slot] !== undefined) continue;
    names[slot] = name;
    found++;
  }
  return names;
}
