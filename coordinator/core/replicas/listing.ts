// Merge-joins the key listings of a slot's replicas, which shows where their copies differ.
// Everything that compares copies key by key begins with such a listing.
//
// It lists page by page. All members are asked for a page concurrently, so they work and pause
// together.

import { all, type Coroutine, wait } from "../coroutine.ts";
import type {
  Cursor,
  DataOpOf,
  ListedRow,
  ListResult,
  OpResult,
  Refusal,
} from "../../../shared/protocol/node-messages.ts";
import {
  compareKeys,
  equal,
  highest,
  type NodeId,
  type Stamp,
  type Version,
  ZERO,
} from "../../../shared/model/record.ts";
import type { Slot } from "../sequencer/slot.ts";
import type { Peers } from "./peers.ts";

/** A slot whose copies are compared. */
export interface Compared {
  readonly slot: Slot;
  /** Members refuse a stamp below that of the slot. After a seal, that is the stamp of the seal. */
  readonly stamp: Stamp;
  /** The members that are asked. */
  readonly members: readonly NodeId[];
}

/** What the members have of one key. */
export interface ComparedKey<C extends Compared = Compared> {
  readonly key: string;
  readonly compared: C;
  /** In the order of `members`. Undefined if a member has nothing. */
  readonly rows: (ListedRow | undefined)[];
  /** The bytes of their values, in the same order, if the filter wants `sizes`. */
  readonly sizes: (number | undefined)[];
}

/** After this key, or at the start of the slot if there is no key. */
export interface Position {
  readonly slot: number;
  readonly key?: string | undefined;
}

/** What one member still has to list. */
interface Rest<C> {
  readonly member: NodeId;
  /** The slots that it has not listed to the end. */
  readonly slots: readonly C[];
  /** Where its next page begins. */
  readonly after?: Cursor;
}

/** Which keys to list. By default all, tombstones included. */
type Filter = Pick<DataOpOf<"list">, "since" | "expiredBy" | "prefix" | "values" | "sizes" | "range">;

export class Listing<C extends Compared> {
  readonly #filter: Filter;
  readonly #valuesOf: NodeId | undefined;
  readonly #slots: readonly C[];
  /** Only built if the slots are not consecutive. Those of a scan are, and it has thousands. */
  #byNumber: ReadonlyMap<number, C> | undefined;
  readonly #keys = new Map<string, ComparedKey<C>>();
  #rest: readonly Rest<C>[];
  #isLasting = true;
  /** Members that did not answer, or refused, and what they still had to list. */
  readonly refusals: { readonly member: NodeId; readonly slots: readonly C[]; readonly answer: Refusal }[] = [];

  /**
   * @param from Where the first slot begins, if that is in its middle.
   * @param valuesOf The only member that sends values. Undefined: all do, if the filter wants them.
   */
  constructor(slots: readonly C[], filter: Filter = {}, from?: Position, valuesOf?: NodeId) {
    this.#filter = filter;
    this.#valuesOf = valuesOf;
    this.#slots = slots;
    const byMember = new Map<NodeId, C[]>();
    for (const each of slots) {
      for (const member of each.members) {
        const list = byMember.get(member);
        if (list) list.push(each);
        else byMember.set(member, [each]);
      }
    }
    this.#rest = [...byMember].map(([member, own]) => {
      const isInside = from?.key !== undefined && own[0]?.slot.slot === from.slot;
      return { member, slots: own, ...(isInside && { after: from as Cursor }) };
    });
  }

  get keys(): readonly ComparedKey<C>[] {
    return [...this.#keys.values()];
  }

  /** Up to where all members have listed their keys. Undefined if there are no more. */
  get next(): Cursor | undefined {
    const ends = this.#rest.flatMap(({ after }) => after ?? []);
    return ends.sort((a, b) => comparePositions(a, b, this.#filter.range?.reverse))[0];
  }

  /** Whether no value in the slots ever expires. Only known with `expiredBy`. */
  get isLasting(): boolean {
    return this.#isLasting && this.refusals.length === 0;
  }

  /** The slots that some member has not listed to the end. */
  get incomplete(): readonly C[] {
    return [...this.#rest, ...this.refusals].flatMap(({ slots }) => slots);
  }

  /** Asks every member for its next page. */
  *nextPage(peers: Pick<Peers, "ask">, limit: number, timeoutMs?: number): Coroutine<void> {
    const asked = this.#rest;
    const answers = asked.map(({ member, slots, after }) => {
      const [numbers, stamps] = [slots.map(({ slot }) => slot.slot), slots.map(({ stamp }) => stamp)];
      const { values, ...filter } = this.#filter;
      const sendsValues = values === true && (this.#valuesOf ?? member) === member;
      const what = { ...filter, ...(sendsValues && { values }), ...(after && { after }) };
      const op = { op: "list", slots: numbers, stamps, limit, ...what } as const;
      return peers.ask(member, op, timeoutMs);
    });
    const pages = yield* wait(all(answers));
    this.#rest = asked.flatMap((rest, index) => this.#take(rest, pages[index] as OpResult));
  }

  /** Returns what the member still has to list. */
  #take({ member, slots }: Rest<C>, answer: OpResult): Rest<C>[] {
    if (answer.status === "error") {
      this.refusals.push({ member, slots, answer });
      return [];
    }
    const { entries, sizes, next, lasting = false } = answer as ListResult;
    this.#isLasting &&= lasting;
    for (const [index, row] of entries.entries()) this.#record(member, row, sizes?.[index]);
    if (!next) return [];
    const first = slots.findIndex(({ slot }) => slot.slot === next.slot); // those before are done
    return [{ member, slots: slots.slice(first), after: next }];
  }

  #compared(slot: number): C | undefined {
    const guess = this.#slots[slot - (this.#slots[0]?.slot.slot ?? 0)];
    if (guess?.slot.slot === slot) return guess;
    this.#byNumber ??= new Map(this.#slots.map((each) => [each.slot.slot, each]));
    return this.#byNumber.get(slot);
  }

  #record(member: NodeId, row: ListedRow, size: number | undefined): void {
    const [slot, key] = row;
    const compared = this.#compared(slot);
    if (!compared) return;
    const known = this.#keys.get(key) ?? { key, compared, rows: compared.members.map(() => undefined), sizes: [] };
    const place = compared.members.indexOf(member);
    known.rows[place] = row;
    if (size !== undefined) known.sizes[place] = size;
    this.#keys.set(key, known);
  }
}

/**
 * Negative, 0 or positive if a listing comes to `a` before, at or after `b`.
 * @param reverse Whether it lists the keys of a slot backwards.
 */
export function comparePositions(a: Position, b: Position, reverse = false): number {
  if (a.slot !== b.slot || a.key === b.key) return a.slot - b.slot;
  if (a.key === undefined || b.key === undefined) return a.key === undefined ? -1 : 1;
  return reverse ? compareKeys(b.key, a.key) : compareKeys(a.key, b.key);
}

/** The highest version of a key, and the members that have it. */
export function newestOf({ compared, rows }: ComparedKey): { readonly version: Version; readonly holders: NodeId[] } {
  const version = rows.reduce((newest, row) => highest(newest, versionIn(row)), ZERO);
  return { version, holders: compared.members.filter((_, place) => equal(versionIn(rows[place]), version)) };
}

/** Whether the members have different versions of the key. */
export function differs({ rows }: ComparedKey): boolean {
  return rows.some((row) => !equal(versionIn(row), versionIn(rows[0])));
}

function versionIn(row: ListedRow | undefined): Version {
  return row?.[2] ?? ZERO;
}
