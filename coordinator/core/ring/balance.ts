// Moves slots between members until each holds exactly its target number, and copies as little as
// possible.
//
// It searches for the cheapest augmenting path from a member above its target to one below. Mostly
// that is a single step. With very uneven weights, A may have to give slot 1 to B, so that B can
// give slot 2 to C. Each path reduces a surplus by one slot, so the search terminates.

import { assert } from "../../../shared/assert.ts";
import { hash32 } from "../../../shared/model/hash.ts";
import { SLOTS } from "../../../shared/limits.ts";
import type { Work } from "../work.ts";
import { CopiesInZones, zoneGroups } from "./zones.ts";

/** @param targets How many slots each member should hold. */
export function* balance(table: Assignment, targets: readonly number[], seed: number): Work<void> {
  const surplus: Surplus = (member) => table.slotsOf(member).size - targets[member]!;
  for (;;) {
    const chains = yield* cheapestChains(table, surplus);
    if (chains.length === 0) break;
    const impossible = new Set<string>();
    // A search is expensive, and the others above target can often begin the same chain.
    for (const [first, ...rest] of chains) {
      const { to: end } = rest.at(-1) ?? first!;
      for (const from of [first!.from, ...table.members]) {
        if (surplus(end) >= 0) break;
        const chain = [{ ...first!, from }, ...rest];
        if (surplus(from) <= 0 || chain.some((step) => impossible.has(nameOf(step)))) continue;
        const missing = repeatChain(table, surplus, chain, seed);
        if (missing) impossible.add(nameOf(missing));
        yield table.slotsOf(from).size;
      }
    }
  }
  for (const member of table.members) assert(surplus(member) === 0, "every member holds its target");
}

/** How many slots a member holds above its target. Negative: below. */
type Surplus = (member: number) => number;

/** A member hands slots to another. */
interface Step {
  readonly from: number;
  readonly to: number;
  /** Whether it copies no data. */
  readonly isFree: boolean;
}

function nameOf({ from, to }: Step): string {
  return `${from} ${to}`;
}

/**
 * A breadth-first search that follows all steps that copy nothing before the next one that does.
 * Returns a chain to each member below target that is found with the fewest copies. Returns [] if
 * no member is above its target.
 */
function* cheapestChains(table: Assignment, surplus: Surplus): Work<Step[][]> {
  let level = table.members.filter((member) => surplus(member) > 0);
  /** How each member was reached. Undefined for those above target, where chains begin. */
  const reachedBy = new Map<number, Step | undefined>(level.map((member) => [member, undefined]));
  /** The others, by zone. */
  const open = table.zones.map((members) => new Set(members.filter((member) => !reachedBy.has(member))));
  const ends: number[] = [];
  /** Adds every member that one step reaches from the level. */
  function* expand(isFree: boolean, into: number[]): Work<void> {
    for (const from of level) {
      for (const slot of table.slotsOf(from)) {
        if (reachedBy.size === table.members.length) return;
        for (const to of table.takers(slot, from, { isFree, open })) {
          reachedBy.set(to, { from, to, isFree });
          open[table.zoneOf(to)]!.delete(to);
          (surplus(to) < 0 ? ends : into).push(to);
        }
      }
      yield table.slotsOf(from).size;
    }
  }
  const isFound = (): boolean => ends.length > 0;
  while (level.length > 0 && !isFound()) {
    const next: number[] = [];
    yield* expand(true, level);
    if (!isFound()) yield* expand(false, next);
    level = next;
  }
  return ends.map((end) => chainTo(end, reachedBy));
}

function chainTo(end: number, reachedBy: ReadonlyMap<number, Step | undefined>): Step[] {
  const chain: Step[] = [];
  for (let step = reachedBy.get(end); step !== undefined; step = reachedBy.get(step.from)) chain.unshift(step);
  return chain;
}

/**
 * Applies a chain, and repeats it with other slots while it helps, because a search is expensive.
 * @returns a step for which there is no slot. Then nothing was done.
 */
function repeatChain(table: Assignment, surplus: Surplus, chain: readonly Step[], seed: number): Step | undefined {
  const offers = chain.map((step) => slotsToOffer(table, step, seed));
  const missing = chain.find((_, index) => offers[index]!.length === 0);
  if (missing) return missing;
  const times = Math.min(surplus(chain[0]!.from), -surplus(chain.at(-1)!.to), ...offers.map(({ length }) => length));
  for (const [index, { from, to }] of chain.entries()) {
    // The steps before may have given the zone of `to` another copy of a slot. Others go first.
    const fitting = offers[index]!.filter((slot) => index === 0 || table.mayTake(slot, to, from));
    for (const slot of [...new Set([...fitting, ...offers[index]!])].slice(0, times)) {
      table.remove(slot, from);
      table.add(slot, to);
    }
  }
  return undefined;
}

/**
 * The slots that can take this step. Their order is random, and another one for each step. So a
 * member shares slots with all others alike.
 */
function slotsToOffer(table: Assignment, { from, to, isFree }: Step, seed: number): number[] {
  const scores: number[] = [];
  for (const slot of table.slotsOf(from)) {
    if (!table.mayTake(slot, to, from) || table.isFree(slot, from, to) !== isFree) continue;
    // Hash and slot fit into one double, so the sort needs no callback.
    scores.push(hash32(`${from} ${to} ${slot}`, seed) * SLOTS + slot);
  }
  return Array.from(Float64Array.from(scores).sort(), (score) => score % SLOTS);
}

/**
 * The table that placement works on: which member holds which slot, now and before. Members are
 * numbers from 0.
 */
export class Assignment {
  readonly members: readonly number[];
  readonly #before: readonly (readonly number[])[];
  readonly #lists: number[][];
  readonly #slots: Set<number>[];
  /** The members of each zone. */
  readonly zones: readonly (readonly number[])[];
  readonly #zoneOf: readonly number[];
  readonly #copies: number;
  readonly #copiesInZones: CopiesInZones;

  /**
   * @param before The live members of each slot now.
   * @param zoneOf The zone of each member.
   * @param copies How many members each slot should have.
   */
  constructor(before: readonly (readonly number[])[], zoneOf: readonly number[], copies: number) {
    this.members = zoneOf.map((_, member) => member);
    this.zones = zoneGroups(zoneOf);
    this.#before = before;
    this.#copies = copies;
    this.#zoneOf = zoneOf;
    this.#copiesInZones = new CopiesInZones(this.zones, copies);
    this.#lists = before.map(() => []);
    this.#slots = this.members.map(() => new Set());
    for (const [slot, held] of before.entries()) for (const member of held) this.add(slot, member);
  }

  list(slot: number): readonly number[] {
    return this.#lists[slot]!;
  }

  zoneOf(member: number): number {
    return this.#zoneOf[member]!;
  }

  slotsOf(member: number): ReadonlySet<number> {
    return this.#slots[member]!;
  }

  has(slot: number, member: number): boolean {
    return this.#lists[slot]!.includes(member);
  }

  add(slot: number, member: number): void {
    assert(!this.has(slot, member), "a member holds a slot once");
    this.#lists[slot]!.push(member);
    this.#slots[member]!.add(slot);
    this.#copiesInZones.count(slot, this.zoneOf(member), 1);
  }

  remove(slot: number, member: number): void {
    assert(this.has(slot, member), "only a held slot is given up");
    this.#lists[slot]!.splice(this.#lists[slot]!.indexOf(member), 1);
    this.#slots[member]!.delete(slot);
    this.#copiesInZones.count(slot, this.zoneOf(member), -1);
  }

  /** Takes a slot from members that are too many, or too many of one zone. */
  shorten(slot: number): void {
    const held = [...this.list(slot)];
    for (const member of held) this.remove(slot, member);
    for (const member of held)
      if (this.list(slot).length < this.#copies && this.mayTake(slot, member)) this.add(slot, member);
  }

  /**
   * Whether a member can get a copy of the slot: it has none, and its zone has not too many (M8).
   * @param from The member that gives up the slot.
   */
  mayTake(slot: number, to: number, from?: number): boolean {
    const given = from === undefined ? undefined : this.zoneOf(from);
    return !this.has(slot, to) && this.#copiesInZones.mayAdd(slot, this.zoneOf(to), given);
  }

  /**
   * Whether `from` can hand the slot to the other one without copying more data: that one held it
   * before, or `from` has not received it yet.
   */
  isFree(slot: number, from: number, to: number): boolean {
    const before = this.#before[slot]!;
    return before.includes(to) || !before.includes(from);
  }

  /**
   * The members that can get the slot from `from`.
   * @param open The wanted members, by zone.
   */
  *takers(
    slot: number,
    from: number,
    { isFree, open }: { readonly isFree: boolean; readonly open: readonly ReadonlySet<number>[] },
  ): Iterable<number> {
    const before = this.#before[slot]!;
    if (isFree && before.includes(from)) {
      for (const to of before) if (open[this.zoneOf(to)]!.has(to) && this.mayTake(slot, to, from)) yield to;
      return;
    }
    for (const [zone, members] of open.entries()) {
      if (members.size === 0 || !this.#copiesInZones.mayAdd(slot, zone, this.zoneOf(from))) continue;
      for (const to of members) if (!this.has(slot, to)) yield to;
    }
  }
}
