// The transaction journal: one hidden key per slot, which lists the slot's open transactions. It is
// stored like any other key, so repair and migration need no special case for it.
import { assert } from "../assert.ts";
import { slotOf } from "./hash.ts";
import { SLOTS } from "../limits.ts";
import { compare, highest, RawValue, type Version, type WireValue, ZERO } from "./record.ts";

/**
 * What the transaction writes to a key. Expiries are in ms of the cluster's time. 0: never.
 *
 * `replaced` is the origin that it has read under the key's lock, for the receipt (C21). It is
 * missing if it has read none, in an embedded store, and in the records of releases up to 0.10.0.
 */
export type JournalWrite = readonly [key: string, value: WireValue | null, expiresAt: number, replaced?: Version];

/** A transaction's entry in the journal of one of its slots. */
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

/** For each key that a journal's transactions write, the id of the newest of them. */
export type Announced = ReadonlyMap<string, Version>;

const NOTHING: Announced = new Map();

export function recordsIn(journal: WireValue | null): readonly JournalRecord[] {
  const text = journal instanceof RawValue ? journal.toJSON() : journal;
  return typeof text === "string" ? (JSON.parse(text) as readonly JournalRecord[]) : [];
}

/** A value that is no journal announces nothing: no request may end a node. */
export function announcedIn(journal: WireValue | null): Announced {
  if (journal === null) return NOTHING;
  const announced = new Map<string, Version>();
  try {
    for (const { id, writes } of recordsIn(journal))
      for (const [key] of writes)
        if (typeof key === "string") announced.set(key, highest(id, announced.get(key) ?? ZERO));
  } catch {
    return NOTHING;
  }
  return announced;
}

/** Q3: the writes of a journal that its successor neither repeats nor replaces with newer ones. */
export function droppedFrom(before: Announced, after: Announced): [key: string, id: Version][] {
  return [...before].filter(([key, id]) => compare(after.get(key) ?? ZERO, id) < 0);
}

/** Starts with DEL, which is unlikely in a user's key and needs no escaping in JSON. */
export const JOURNAL_PREFIX = "\u007fjournal:";

/** Whether a key is the journal of a slot, which clients cannot use. */
export function isJournal(key: string): boolean {
  return key.charCodeAt(0) === 0x7f && key.startsWith(JOURNAL_PREFIX);
}

/** The journal key of a slot: the prefix, plus the first number that hashes into the slot. */
export type JournalNames = (slot: number) => string;

/** All names take 35,000 hashes, and a process rarely has a second seed. */
let latest: { readonly seed: number; readonly nameOf: JournalNames } | undefined;

/** Searches only as far as it is asked to, so that the first read after `open` is quick. */
export function journalNames(seed: number): JournalNames {
  if (latest?.seed === seed) return latest.nameOf;
  const names = Array.from<string | undefined>({ length: SLOTS });
  let number = 0;
  const nameOf = (slot: number): string => {
    assert(slot in names, "the slot exists");
    while (names[slot] === undefined) {
      const name = `${JOURNAL_PREFIX}${number++}`;
      names[slotOf(name, seed)] ??= name;
    }
    return names[slot];
  };
  latest = { seed, nameOf };
  return nameOf;
}
