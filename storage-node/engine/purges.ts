// The purges in progress (N9). A purge visits each tombstone of its slot once, and there may be
// millions. So it runs in small steps, and nothing ever waits for it: a checkpoint records the
// unfinished slots, and the node refuses to compare or copy them (core/transfer.ts).

import { nextKey } from "../../shared/model/record.ts";
import type { Memtable } from "./memtable/memtable.ts";
import type { Entry } from "./memtable/register-row.ts";
import { TABLE_PAGE_MAX } from "./table/table.ts";

/** Registers to visit between deadline checks. */
const VISITED_AT_ONCE = 16;

/** Yields a key that may have a tombstone, or undefined for a register without one. */
type Candidates = Iterator<string | undefined>;

export interface PurgedRegisters {
  /** The visible memtables that have changes in a slot. */
  readonly memtables: (slot: number) => Memtable[];
  readonly tombstonesInTable: (slot: number) => Iterable<string>;
  /** Removes the key's register if it is a tombstone that is old enough. */
  readonly removeIfPurged: (slot: number, key: string) => void;
}

export class Purges {
  readonly #registers: PurgedRegisters;
  readonly #running = new Map<number, Candidates>();

  constructor(registers: PurgedRegisters) {
    this.#registers = registers;
  }

  get slots(): number[] {
    return [...this.#running.keys()];
  }

  get isEmpty(): boolean {
    return this.#running.size === 0;
  }

  /** A purge that is running in the slot begins again, because more tombstones are old now. */
  begin(slot: number): void {
    this.#running.set(slot, this.#candidates(slot));
  }

  cancel(slot: number): void {
    this.#running.delete(slot);
  }

  /**
   * @param isOver Whether the time slice has ended.
   * @returns true if all purges have ended
   */
  work(isOver: () => boolean): boolean {
    let visited = 0;
    for (const [slot, candidates] of this.#running) {
      this.#running.delete(slot);
      for (let next = candidates.next(); next.done !== true; next = candidates.next()) {
        if (next.value !== undefined) this.#registers.removeIfPurged(slot, next.value);
        if (++visited % VISITED_AT_ONCE !== 0 || !isOver()) continue;
        this.#running.set(slot, candidates); // as the last one, so that it delays no small purge
        return false;
      }
    }
    return true;
  }

  /**
   * The memtables come first, so that the purge neither keeps them in memory until it ends, nor
   * visits its own removal markers. A key that a checkpoint moves meanwhile is found in both.
   */
  *#candidates(slot: number): Generator<string | undefined> {
    yield* tombstonesIn(this.#registers.memtables(slot), slot);
    yield* this.#registers.tombstonesInTable(slot);
  }
}

function* tombstonesIn(memtables: Memtable[], slot: number): Generator<string | undefined> {
  for (let memtable = memtables.pop(); memtable; memtable = memtables.pop()) {
    for (let from = ""; ;) {
      const page = memtable.order.page(slot, { from }, TABLE_PAGE_MAX);
      for (const entry of page) yield memtable.listed(entry)?.tombstone === true ? memtable.key(entry) : undefined;
      if (page.length < TABLE_PAGE_MAX) break;
      from = nextKey(memtable.key(page.at(-1) as Entry));
    }
  }
}
