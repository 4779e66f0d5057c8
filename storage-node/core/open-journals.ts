// Tracks the keys of open transactions, from the slots' journals. A client that reads such a key
// has to ask the leader: the transaction may be committed although the key is not written yet (Q3).
import { isDamaged } from "../../shared/errors.ts";
import { type JournalNames, journalNames, type JournalRecord } from "../../shared/model/journal.ts";
import type { Engine } from "../engine/engine.ts";
import type { Control } from "./control.ts";

const NONE: ReadonlySet<string> = new Set();

export class OpenJournals {
  readonly #engine: Engine;
  readonly #control: Control;
  #names: JournalNames | undefined;
  /** Caches the keys in each journal until it is written again. */
  readonly #keys = new Map<number, ReadonlySet<string>>();
  /** Journal writes that are not durable yet, with their log positions. */
  readonly #writtenAt = new Map<number, number>();

  constructor(engine: Engine, control: Control) {
    this.#engine = engine;
    this.#control = control;
  }

  written(slot: number, position: number): void {
    this.#writtenAt.set(slot, position);
  }

  /** Whether an open transaction may change the key. */
  mayChange(slot: number, key: string): boolean {
    const writtenAt = this.#writtenAt.get(slot);
    if (writtenAt !== undefined) {
      if (writtenAt > this.#control.durable) return true;
      this.#writtenAt.delete(slot);
      this.#keys.delete(slot);
    }
    try {
      const keys = this.#keys.get(slot) ?? this.#read(slot);
      return keys.size > 0 && keys.has(key);
    } catch (error) {
      if (isDamaged(error)) return true;
      throw error;
    }
  }

  #read(slot: number): ReadonlySet<string> {
    this.#names ??= journalNames(this.#control.state.identity.seed ?? 0);
    const value = this.#engine.read(slot, this.#names(slot))?.value;
    const records = typeof value === "string" ? (JSON.parse(value) as readonly JournalRecord[]) : [];
    const keys = records.length === 0 ? NONE : new Set(records.flatMap(({ writes }) => writes.map(([key]) => key)));
    this.#keys.set(slot, keys);
    return keys;
  }
}
