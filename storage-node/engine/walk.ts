// Walks a key range through the memtables and the table, in order. Unlike a listing, it builds no
// pages and copies no values, so it is several times as fast. Counts and sizes use it.

import { compareKeys, nextKey } from "../../shared/model/record.ts";
import { type Body, LazyEntry } from "./codec.ts";
import type { ScannedPage, Visit, WalkRange } from "./engine.ts";
import type { Memtable } from "./memtable/memtable.ts";
import type { Entry } from "./memtable/register-row.ts";
import { placeOfKey } from "./sorted.ts";
import type { GuardedTable } from "./table/guarded-table.ts";

interface Layers {
  /** The newest first. */
  readonly memtables: readonly Memtable[];
  /** Undefined if a memtable has wiped the slot. */
  readonly table: GuardedTable | undefined;
  /**
   * Lists the first register of a range. A listing remembers runs of removed ones, and skips them.
   */
  readonly first: (range: WalkRange) => ScannedPage;
}

/** After this many removed registers in a row, a listing finds the end of the run. */
const RUN_MAX = 256;
/** Removed registers that one walk may pass. It blocks other requests meanwhile. */
const REMOVED_MAX = 16_384;
/** What a listing counts towards that. */
const REMOVED_PER_LISTING = 2_048;

/** See `Engine.walk`. */
export function walkRegisters(layers: Layers, slot: number, range: WalkRange, visit: Visit): string | undefined {
  let last = "";
  let removed = 0;
  let run = 0;
  const visitBody = (key: string, body: Body): boolean => {
    last = key;
    if (body.end === 0) return ++removed < REMOVED_MAX && ++run < RUN_MAX;
    run = 0;
    return visit(key, new LazyEntry(key, body));
  };
  for (let rest = range; !walkLayers(layers, slot, rest, visitBody);) {
    if (run < RUN_MAX) return last;
    const { entries, next } = layers.first({ from: nextKey(last), to: range.to });
    if (!entries[0]) return next;
    rest = { from: entries[0].key, to: range.to };
    removed += REMOVED_PER_LISTING;
  }
  return undefined;
}

/**
 * Visits the newest state of each register, until `visit` returns false. The body of a removed
 * register has an `end` of 0.
 * @returns whether it has reached the end of the range
 */
function walkLayers(
  { memtables, table }: Layers,
  slot: number,
  range: WalkRange,
  visit: (key: string, body: Body) => boolean,
): boolean {
  const cursors = memtables.map((memtable) => new MemtableCursor(memtable, slot, range));
  let lowest = lowestOf(cursors);
  const visitLowest = (cursor: MemtableCursor): boolean => {
    const { key, body } = cursor;
    for (const each of cursors) if (each.key === key) each.advance();
    lowest = lowestOf(cursors);
    return visit(key as string, body);
  };
  const visitInTable = (key: string, body: Body): boolean => {
    while (lowest) {
      const order = compareKeys(lowest.key as string, key);
      if (order > 0) break;
      if (!visitLowest(lowest)) return false;
      if (order === 0) return true;
    }
    return visit(key, body);
  };
  if (table && !table.walk(slot, range, visitInTable)) return false;
  while (lowest) if (!visitLowest(lowest)) return false;
  return true;
}

/** The cursor with the lowest key. Of equal ones, the first. */
function lowestOf(cursors: readonly MemtableCursor[]): MemtableCursor | undefined {
  let lowest: MemtableCursor | undefined;
  for (const cursor of cursors) {
    if (cursor.key !== undefined && (!lowest || compareKeys(cursor.key, lowest.key as string) < 0)) lowest = cursor;
  }
  return lowest;
}

class MemtableCursor {
  /** Undefined after the end of the range. */
  key: string | undefined;
  readonly #memtable: Memtable;
  readonly #entries: readonly Entry[];
  readonly #end: number;
  #place: number;

  constructor(memtable: Memtable, slot: number, { from, to }: WalkRange) {
    const entries = memtable.order.of(slot);
    const keyOf = (entry: Entry): string => memtable.key(entry);
    this.#memtable = memtable;
    this.#entries = entries;
    this.#end = to === undefined ? entries.length : placeOfKey(entries, keyOf, to);
    this.#place = placeOfKey(entries, keyOf, from) - 1;
    this.advance();
  }

  get body(): Body {
    return this.#memtable.body(this.#entries[this.#place] as Entry);
  }

  advance(): void {
    this.key = ++this.#place < this.#end ? this.#memtable.key(this.#entries[this.#place] as Entry) : undefined;
  }
}
