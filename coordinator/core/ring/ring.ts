// The consistent-hash ring. Every node has many tokens (virtual nodes) on a circle of 2³² points.
// To place a slot, start at the slot's point and walk clockwise: the nodes that you meet are the
// slot's preferred replicas, in that order. When a node joins or leaves, most slots still meet the
// same nodes.
//
// The ring only says which nodes a slot prefers. How many slots each node gets is decided by
// placement.ts, because random tokens alone would give some nodes far more than others.

import { partitionPoint } from "../../../shared/binary-search.ts";
import { assert } from "../../../shared/assert.ts";
import { hash32 } from "../../../shared/model/hash.ts";
import { WEIGHT_MAX } from "../../../shared/limits.ts";

/** Tokens of a node with weight 1. */
export const TOKENS_PER_WEIGHT = 64;
/** Upper limit for the whole ring. Beyond it, every node gets proportionally fewer tokens. */
export const RING_TOKENS_MAX = 2 ** 17;
/**
 * Token and owner are packed into one double, so that a plain numeric sort orders both: 32 bits for
 * the token, 20 bits for the owner's index.
 */
const OWNER_RANGE = 2 ** 20;

export interface RingNode<Id extends string = string> {
  readonly id: Id;
  /** Share relative to the other nodes: above 0, at most WEIGHT_MAX. Fractions are allowed. */
  readonly weight: number;
  /** Undefined: not known. */
  readonly zone?: string;
}

export interface Ring {
  /** Positions on the circle, ascending. */
  readonly tokens: Uint32Array;
  /** The owner of the token at the same index: its place in the list of nodes, sorted by id. */
  readonly owners: Uint32Array;
}

/** Compares code units, because a locale's order differs from machine to machine. */
export function byId(left: { readonly id: string }, right: { readonly id: string }): number {
  return left.id < right.id ? -1 : left.id > right.id ? 1 : 0;
}

/**
 * The result depends on the set of nodes and on the cluster's hash seed, not on the order of
 * `nodes`.
 */
export function buildRing(nodes: readonly RingNode[], seed: number): Ring {
  const points = Float64Array.from(tokenPoints(nodes.toSorted(byId), seed)).sort();
  return {
    tokens: Uint32Array.from(points, (point) => Math.floor(point / OWNER_RANGE)),
    owners: Uint32Array.from(points, (point) => point % OWNER_RANGE),
  };
}

/** Index of the first token at or after `token`, wrapping to 0. The ring must not be empty. */
export function firstTokenAt(ring: Ring, token: number): number {
  const index = partitionPoint(ring.tokens, (other) => other < token);
  return index === ring.tokens.length ? 0 : index;
}

function tokenPoints(nodes: readonly RingNode[], seed: number): number[] {
  const wanted = nodes.reduce((sum, node) => sum + node.weight * TOKENS_PER_WEIGHT, 0);
  const scale = Math.min(1, RING_TOKENS_MAX / wanted);
  const points: number[] = [];
  for (const [owner, node] of nodes.entries()) {
    assert(node.weight > 0 && node.weight <= WEIGHT_MAX, "a weight is above 0 and within WEIGHT_MAX");
    const tokens = Math.max(1, Math.round(node.weight * TOKENS_PER_WEIGHT * scale));
    for (let number = 0; number < tokens; number++) {
      points.push(hash32(`${node.id}#${number}`, seed) * OWNER_RANGE + owner);
    }
  }
  return points;
}
