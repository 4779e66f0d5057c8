// Reads registers without LMDB, where the table is damaged or not checked yet. Every answer is
// right or an error.
//
// A record that passes its checksum is right, unless its whole slot is in doubt. An absent key and
// a listing are only right if the slot has lost no keys, which its check has decided (check.ts).

import { isJournal } from "../../../shared/model/journal.ts";
import type { Body } from "../codec.ts";
import type { KeyRange } from "../engine.ts";
import { damagedError, freezes } from "./damage.ts";
import { CRC_BYTES, isIntact, slotKey, tableKeyAfter } from "./format.ts";
import { isHole, type Item } from "./pages.ts";
import type { Scrub } from "./scrub.ts";
import type { Snapshot } from "./snapshot.ts";

/** A record as it is in the file. */
export interface FoundRecord {
  readonly key: string;
  readonly tableKey: Buffer;
  readonly value: Buffer | undefined;
  /** Its bytes throw KvError DAMAGED if it fails its checksum. A newer write may hide it. */
  readonly body: Body;
}

export class DamagedReads {
  readonly #snapshot: () => Snapshot;
  readonly #scrub: Scrub;

  constructor(snapshot: () => Snapshot, scrub: Scrub) {
    this.#snapshot = snapshot;
    this.#scrub = scrub;
  }

  /** @throws KvError DAMAGED */
  find(slot: number, key: string): FoundRecord | undefined {
    // A new leader reads the journal of every slot, and must not wait for the whole check.
    if (!isJournal(key)) this.#scrub.beforeRead(slot);
    if (this.#has(slot, "slot")) throw damagedError(slot, key);
    const from = tableKeyOf(slot, key);
    let isUnsure = this.#has(slot, "keys");
    for (const found of this.#snapshot().walk("registers", { from, to: tableKeyAfter(from) })) {
      if (isHole(found)) isUnsure = this.#mayHideKeys(slot) || isUnsure;
      else if (!found.isStray) return this.#record(slot, found);
    }
    if (isUnsure) throw damagedError(slot, key);
    return undefined;
  }

  /** @throws KvError DAMAGED */
  *list(slot: number, { from, to, reverse }: KeyRange): Generator<FoundRecord, void> {
    this.#scrub.beforeRead(slot);
    if (this.#has(slot, "slot") || this.#has(slot, "keys")) throw damagedError(slot, undefined);
    const range = { from: tableKeyOf(slot, from), to: to === undefined ? slotKey(slot + 1) : tableKeyOf(slot, to) };
    for (const found of this.#snapshot().walk("registers", { ...range, reverse })) {
      if (isHole(found)) {
        if (this.#mayHideKeys(slot)) throw damagedError(slot, undefined);
      } else if (!found.isStray) yield this.#record(slot, found);
    }
  }

  /** See `Table.indexPage`. @throws Error if the index is damaged */
  indexPage(from: Buffer, to: Buffer, limit: number): Buffer[] {
    const places: Buffer[] = [];
    for (const found of this.#snapshot().walk("going", { from, to })) {
      if (isHole(found)) throw new Error(found.fault);
      if (places.push(found.key) === limit) break;
    }
    return places;
  }

  /** Whether the registers just before and after a slot can be reached and read. */
  hasSoundNeighbours(slot: number): boolean {
    return [{ to: slotKey(slot), reverse: true }, { from: slotKey(slot + 1) }].every((range) => {
      const [nearest] = this.#snapshot().walk("registers", range);
      return !nearest || (!isHole(nearest) && nearest.value() !== undefined);
    });
  }

  #has(slot: number, kind: "keys" | "slot"): boolean {
    const { findings } = this.#scrub;
    return [...findings.in(slot), ...findings.in(undefined)].some((damage) => damage.kind === kind);
  }

  /** A hole that the check of the slot has not seen. */
  #mayHideKeys(slot: number): boolean {
    if (this.#scrub.findings.in(slot).some(freezes)) return false;
    this.#scrub.suspect(slot);
    return true;
  }

  #record(slot: number, { key: tableKey, value: read }: Item): FoundRecord {
    const key = tableKey.toString("utf8", 2);
    const value = read();
    if (value && isIntact(tableKey, value))
      return { key, tableKey, value, body: { bytes: value, start: CRC_BYTES, end: value.length } };
    const isKnown = this.#scrub.findings.in(slot).some((damage) => damage.key === key || freezes(damage));
    if (!isKnown) this.#scrub.suspect(slot);
    const body = {
      get bytes(): Buffer {
        throw damagedError(slot, key);
      },
      start: 0,
      end: 1,
    };
    return { key, tableKey, value, body };
  }
}

function tableKeyOf(slot: number, key: string): Buffer {
  return Buffer.concat([slotKey(slot), Buffer.from(key)]);
}
