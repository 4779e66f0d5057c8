// Zone-aware placement. A zone is a failure domain, such as a data centre or a rack. The copies of
// a slot are in as many zones as there are (M8), and spread as evenly as possible over them:
//
//   copies   nodes in each zone   copies in each zone
//   3        2, 2, 2              1, 1, 1
//   3        3, 3                 2, 1 or 1, 2
//   5        4, 1, 1              3, 1, 1
//
// placement.ts and balance.ts keep this rule whenever they give a slot to a node. If not every node
// has a zone, all of them count as one zone, and then the rule changes nothing.

import { SLOTS } from "../../../shared/limits.ts";

/** No zone has more than `most` copies of a slot, and so many as that only `full` zones. */
export interface Spread {
  readonly most: number;
  readonly full: number;
}

/** @param sizes How many nodes each zone has. Together at least `copies`. */
export function spreadOf(sizes: readonly number[], copies: number): Spread {
  let full = copies;
  for (let most = 1; ; most++) {
    const eligible = sizes.filter((size) => size >= most).length;
    if (full <= eligible || eligible === 0) return { most, full };
    full -= eligible;
  }
}

/** The zone of each node, as numbers from 0. */
export function zoneNumbers(nodes: readonly { readonly zone?: string | undefined }[]): number[] {
  const names = new Map<string, number>();
  if (nodes.some(({ zone }) => zone === undefined)) return nodes.map(() => 0);
  return nodes.map(({ zone = "" }) => {
    const number = names.get(zone) ?? names.size;
    names.set(zone, number);
    return number;
  });
}

/** The places of each zone's nodes in the list. */
export function zoneGroups(zones: readonly number[]): number[][] {
  const groups: number[][] = [];
  for (const [index, zone] of zones.entries()) (groups[zone] ??= []).push(index);
  return groups;
}

/** So many steps find the level to the last bit. */
const BISECTIONS = 100;
/** Shares that differ by less are equal, so that rounding decides nothing. */
const SHARE_PRECISION = 1e6;

/**
 * How many copies each zone gets: by weight, but within the limits of the rule.
 * @param weights Those of each zone's nodes.
 */
export function zoneShares(weights: readonly (readonly number[])[], copies: number): number[] {
  if (weights.length === 1) return [copies * SLOTS];
  const { most } = spreadOf(
    weights.map(({ length }) => length),
    copies,
  );
  // A node with weight 1 gets `level` copies, and no node more than every slot once.
  const sharesAt = (level: number): number[] =>
    weights.map((zone) => {
      const share = zone.reduce((sum, weight) => sum + Math.min(SLOTS, weight * level), 0);
      const least = Math.min(zone.length, most - 1) * SLOTS;
      return Math.max(least, Math.min(share, Math.min(zone.length, most) * SLOTS));
    });
  let low = 0;
  let high = SLOTS / Math.min(...weights.flat());
  for (let step = 0; step < BISECTIONS; step++) {
    const level = (low + high) / 2;
    const given = sharesAt(level).reduce((sum, share) => sum + share, 0);
    if (given < copies * SLOTS) low = level;
    else high = level;
  }
  return sharesAt(high).map((share) => Math.round(share * SHARE_PRECISION) / SHARE_PRECISION);
}

/** Counts the copies of each slot in each zone, and decides where another one may go. */
export class CopiesInZones {
  readonly #spread: Spread;
  readonly #width: number;
  /** By slot and zone. */
  readonly #copies: Uint16Array;
  /** How many zones of each slot have `most` copies. */
  readonly #full: Uint16Array;

  /** @param zones The nodes of each zone. */
  constructor(zones: readonly (readonly unknown[])[], copies: number) {
    this.#spread = spreadOf(
      zones.map(({ length }) => length),
      copies,
    );
    this.#width = zones.length;
    this.#copies = new Uint16Array(SLOTS * zones.length);
    this.#full = new Uint16Array(SLOTS);
  }

  /** A node of the zone gets a copy, or gives it up. */
  count(slot: number, zone: number, change: 1 | -1): void {
    const place = slot * this.#width + zone;
    const before = this.#copies[place]!;
    this.#copies[place] = before + change;
    if (Math.max(before, before + change) === this.#spread.most) this.#full[slot]! += change;
  }

  /** @param given The zone that gives a copy up in the same step. */
  mayAdd(slot: number, zone: number, given?: number): boolean {
    if (given === zone) return true;
    const { most, full } = this.#spread;
    const copies = this.#copies[slot * this.#width + zone]! + 1;
    if (copies !== most) return copies < most;
    const isFreed = given !== undefined && this.#copies[slot * this.#width + given] === most;
    return this.#full[slot]! - (isFreed ? 1 : 0) < full;
  }
}
