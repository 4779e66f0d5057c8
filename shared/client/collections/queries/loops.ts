// Keeps a loop over `iterate` from meeting a record again that this client has moved ahead of it,
// which databases call the Halloween problem.
//
// Writes report their moves before they commit. A move that then fails does no harm, because the
// record stays behind the loop. A loop that only reads remembers no record.
import { compareKeys } from "../../../model/record.ts";
import type { ClientInternals } from "../../requests/client-internals.ts";
import { isWithin, prefixOf, type Range } from "./ranges.ts";

/** A record can move in two steps, such as out of its group and back. So many may be under way. */
const DETOURS_MAX = 1_000;

type Entries = ReadonlyMap<string, unknown>;

/** By connection, because the writes may use another object for the same collection. */
const LOOPS = new WeakMap<object, Set<WeakRef<Loop>>>();
const ABANDONED = new FinalizationRegistry<() => void>((close) => close());

/** @param old The record's entries before the write, and `wanted` those after it. */
export function reportMove({ finder, prefix }: ClientInternals, id: string, old: Entries, wanted: Entries): void {
  for (const loop of LOOPS.get(finder) ?? []) loop.deref()?.noteMove(prefix, id, old, wanted);
}

/** @returns what ends the reports. It does not hold the loop, which may be abandoned. */
function subscribe(connection: object, loop: WeakRef<Loop>): () => void {
  const loops = LOOPS.get(connection) ?? new Set();
  LOOPS.set(connection, loops.add(loop));
  return () => void loops.delete(loop);
}

export class Loop {
  readonly #clientPrefix: string;
  readonly #range: Range;
  readonly #direction: number;
  readonly #unsubscribe: () => void;
  /** The sort key up to which the loop has read. */
  #position = "";
  /** The ids of the records that the loop has met, and that may be ahead of it again. */
  readonly #ahead = new Set<string>();
  /** Whether the loop has met a record, where its place suggests otherwise. Oldest first. */
  readonly #detours = new Map<string, boolean>();

  constructor({ finder, prefix }: ClientInternals, range: Range, reverse = false) {
    this.#clientPrefix = prefix;
    this.#range = range;
    this.#direction = reverse ? -1 : 1;
    this.#unsubscribe = subscribe(finder, new WeakRef(this));
    ABANDONED.register(this, this.#unsubscribe, this);
  }

  /** Advances to a record. @returns whether the loop meets it for the first time */
  admit(id: string, sortKey: string): boolean {
    this.#position = sortKey;
    this.#detours.delete(id);
    return !this.#ahead.has(id);
  }

  noteMove(clientPrefix: string, id: string, old: Entries, wanted: Entries): void {
    if (clientPrefix !== this.#clientPrefix) return;
    const [from, to] = [this.#placeOf(old), this.#placeOf(wanted)];
    if (from === to) return;
    const wasMet = this.#detours.get(id) ?? from === "behind";
    if (wasMet && to === "ahead") this.#ahead.add(id);
    else if (wasMet !== (to === "behind")) this.#detours.set(id, wasMet);
    if (this.#detours.size > DETOURS_MAX) this.#detours.delete(this.#detours.keys().next().value ?? "");
  }

  close(): void {
    this.#unsubscribe();
    ABANDONED.unregister(this);
  }

  #placeOf(entries: Entries): "behind" | "ahead" | "outside" {
    const entry = [...entries.keys()].find((key) => this.#range.prefixes.has(prefixOf(key)));
    const sortKey = entry?.slice(prefixOf(entry).length);
    if (sortKey === undefined || !isWithin(this.#range, sortKey)) return "outside";
    return this.#direction * compareKeys(sortKey, this.#position) > 0 ? "ahead" : "behind";
  }
}

/**
 * A transaction reads few enough records to remember them all. It must not rely on reports, which
 * also come from other transactions.
 */
export class TransactionLoop {
  readonly #met = new Set<string>();

  admit(id: string): boolean {
    const isNew = !this.#met.has(id);
    this.#met.add(id);
    return isNew;
  }

  close(): void {}
}
