// What is known to be damaged in the table, and what follows from that.
//
// A damaged value costs only its key, and a write replaces it. Any damage to the tree itself
// freezes the table: LMDB no longer touches the file, so checkpoints stop.

import { KvError } from "../../../shared/errors.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { isJournal } from "../../../shared/model/journal.ts";
import type { DamageReport } from "../../../shared/protocol/node-messages.ts";
import { quotedKey } from "../../../shared/text.ts";

/**
 * - `value`: the record of `key` fails its checksum, and nothing else is wrong.
 * - `state`: the state record does. Its copy stands in until the next checkpoint.
 * - `structure`: all keys can be read, but a write could do harm.
 * - `keys`: the slot has lost keys, so an absent key proves nothing.
 * - `slot`: the slot's records are intact, but not those that were written.
 */
export const DAMAGE_KINDS = ["value", "state", "structure", "keys", "slot"] as const;

export interface Damage {
  readonly kind: (typeof DAMAGE_KINDS)[number];
  /** Undefined if it concerns the whole file, or all slots. */
  readonly slot?: number;
  readonly key?: string;
  /** For people. */
  readonly text: string;
  /** Why keys are lost. Findings that 0.6.0 has saved lack it. */
  readonly cause?: string;
}

/** Findings that a summary names. */
const NAMED_MAX = 2;
/** Each heartbeat repeats the report. Further keys follow when these are repaired. */
const REPORTED_KEYS_MAX = 16;

export function lostKeys(slot: number, cause: string): Damage {
  return { kind: "keys", slot, cause, text: `slot ${slot} has lost keys, because ${cause}` };
}

export function freezes({ kind }: Damage): boolean {
  return kind !== "value" && kind !== "state";
}

export function costsKeys({ kind }: Damage): boolean {
  return kind !== "state" && kind !== "structure";
}

/** The latest findings of each slot. */
export class Findings {
  readonly #bySlot = new Map<number | undefined, readonly Damage[]>();
  #all: readonly Damage[] | undefined;
  #isFrozen = false;

  /** The same array until they change. Those that cost keys come first. */
  get all(): readonly Damage[] {
    return (this.#all ??= [...this.#bySlot.values()]
      .flat()
      .sort((a, b) => Number(costsKeys(b)) - Number(costsKeys(a))));
  }

  get isEmpty(): boolean {
    return this.#bySlot.size === 0;
  }

  get isFrozen(): boolean {
    return this.#isFrozen;
  }

  /** Avoids `all`, which is sorted again after each of up to 4,096 damaged slots. */
  every(applies: (damage: Damage) => boolean): boolean {
    for (const found of this.#bySlot.values()) if (!found.every(applies)) return false;
    return true;
  }

  in(slot: number | undefined): readonly Damage[] {
    return this.#bySlot.get(slot) ?? [];
  }

  /**
   * Replaces the findings of a slot. But a frozen table does not change, so it cannot get better.
   * @returns those that are new
   */
  set(slot: number | undefined, found: readonly Damage[]): readonly Damage[] {
    const known = this.in(slot);
    const isKnown = (damage: Damage): boolean =>
      known.some(({ kind, key }) => kind === damage.kind && key === damage.key);
    const added = found.filter((damage) => !isKnown(damage));
    const next = known.some(freezes) ? [...known, ...added] : found;
    if (next.length === known.length && added.length === 0) return added;
    if (next.length === 0) this.#bySlot.delete(slot);
    else this.#bySlot.set(slot, next);
    this.#all = undefined;
    this.#isFrozen ||= found.some(freezes);
    return added;
  }
}

/** One line about all findings. */
export function damageText(found: readonly Damage[]): string {
  // One page can hold keys of many slots.
  const slots = new Set(found.flatMap(({ kind, slot }) => (kind === "keys" ? [slot] : []))).size;
  const textOf = ({ text, cause }: Damage): string =>
    slots > 1 && cause !== undefined ? `${slots} slots have lost keys, because ${cause}` : text;
  const texts = [...new Set(found.map(textOf))];
  const more = texts.length - NAMED_MAX;
  return [...texts.slice(0, NAMED_MAX), ...(more > 0 ? [`and ${more} more`] : [])].join("; ");
}

/** The slots in which some key cannot be read. */
export function damagedSlots(found: readonly Damage[]): Set<number> {
  return new Set(
    found.filter(costsKeys).flatMap(({ slot }) => slot ?? Array.from({ length: SLOTS }, (_, each) => each)),
  );
}

export function damageReport(found: readonly Damage[], hasRoom: boolean): DamageReport {
  const all = found.flatMap(({ key }) => key ?? []);
  // Other keys may be locked until a new leader has read the journals (T7).
  const keys = all.sort((a, b) => Number(isJournal(b)) - Number(isJournal(a))).slice(0, REPORTED_KEYS_MAX);
  return { text: damageText(found), slots: [...damagedSlots(found)], hasRoom, ...(keys.length > 0 && { keys }) };
}

/** @param key Undefined: a listing of the slot. */
export function damagedError(slot: number, key: string | undefined): KvError {
  const text =
    key === undefined
      ? `slot ${slot} cannot be listed, because it is damaged on disk. Run \`holdfast verify\``
      : `the key ${quotedKey(key)} is damaged on disk. A put replaces it. To check the rest, run \`holdfast verify\``;
  return new KvError("DAMAGED", text, key === undefined ? {} : { key });
}

/** What to do if the table has no replicas. @param command Salvages it. */
export function remedyOf(found: readonly Damage[], command: string): string {
  if (found.some(freezes)) return `To keep what is intact: ${command}`;
  if (!found.some(costsKeys)) return "The next checkpoint repairs it";
  const restore = "`holdfast restore <folder> --at now --if-absent --prefix <key>`";
  return `Start it, and replace each damaged key with a put or with ${restore}, which can leave half of a transaction. Or drop them: ${command}`;
}
