// Validates the bounds of an increment, alone or in a transaction, and converts them for the wire.

import { KvError } from "../../errors.ts";
import { isDecimal } from "../../protocol/fields.ts";
import type { Bounds } from "./options.ts";

/** As decimal text. */
interface WireBounds {
  readonly min?: string;
  readonly max?: string;
}

const NO_BOUNDS: WireBounds = {};
const COUNTER_END = 2 ** 63;

/**
 * Leaves out a bound that every 64-bit counter satisfies, such as Infinity.
 * @throws KvError BAD_REQUEST
 */
export function wireBounds({ min, max }: Bounds): WireBounds {
  if (min === undefined && max === undefined) return NO_BOUNDS;
  const lower = min === undefined || min <= -COUNTER_END ? undefined : decimal("min", min);
  const upper = max === undefined || max >= COUNTER_END ? undefined : decimal("max", max);
  if (lower !== undefined && upper !== undefined && BigInt(lower) > BigInt(upper))
    throw new KvError("BAD_REQUEST", `min must not be above max, but ${lower} is above ${upper}; nothing was sent`);
  return { ...(lower !== undefined && { min: lower }), ...(upper !== undefined && { max: upper }) };
}

/** The coordinator would refuse the whole line, with the other operations in it. */
function decimal(name: string, bound: number | bigint): string {
  const text = String(bound);
  if (isDecimal(text)) return text;
  throw new KvError("BAD_REQUEST", `${name} must be a 64-bit integer, not ${String(bound)}; nothing was sent`);
}
